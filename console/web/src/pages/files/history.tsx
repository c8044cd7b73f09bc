// What earlier recovery points have: the versions of a file, and the files deleted from a directory.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { useEffect, useRef, useState } from "preact/hooks";
import { api } from "../../api";
import { millis } from "../../clock";
import { count, dateTime, sentence, zone } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { useLoad } from "../../load";
import { Select, TimeField } from "../../ui/field";
import { Badge, Empty, Problem } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Time } from "../../ui/time";
import { decode, encode } from "./path";
import { FileTable, type Item } from "./table";
import { Viewer } from "./viewer";

type Version = Item & { time?: Timestamp; unsettled: boolean };

interface Props {
  group: Group;
  path: string;
  /** The newest point to examine. */
  until: string;
  deleted: boolean;
}

export function History({ group, path, until, deleted }: Props) {
  const [since, setSince] = useState("");
  const [progress, setProgress] = useState("");
  const [shown, setShown] = useState<Shown>();
  const { value, error } = useLoad(
    async (options) => {
      const request = { group: group.id, path: decode(path), since, until, deleted };
      for await (const message of api.listFileVersions(request, options)) {
        setProgress(message.progress);
        if (!message.progress) return message;
      }
      throw new Error("The search ended without a result.");
    },
    [group.id, path, since, until, deleted],
  );
  const items = (deleted ? value?.deleted : value?.versions.toReversed())?.flatMap(
    ({ entry, point, time, unsettled }): Version[] =>
      entry ? [{ entry, point, time, unsettled, path: deleted ? `${path}/${encode(entry.name)}` : path }] : [],
  );
  const files = items?.filter(({ entry }) => entry.kind === "file") ?? [];
  function view(version: Version) {
    const older = files[files.indexOf(version) + 1];
    const show = (label: string, from?: Version) => (
      <button type="button" onClick={() => setShown({ version, from })}>
        {label}
      </button>
    );
    return (
      <>
        {show("View")}
        {older && show("Changes", older)}
      </>
    );
  }
  return (
    <>
      <h3>{deleted ? "Deleted from this directory" : "Versions of this file"}</h3>
      <TimeField label="Since (empty: the oldest recovery point)" value={since} onChange={setSince} />
      <Problem error={error} />
      {!value && !error && <Empty>{sentence(progress || "searching")}…</Empty>}
      {value && items && (
        <>
          <Warnings of={value.warnings} />
          <FileTable
            group={group}
            items={items}
            versions={!deleted}
            view={deleted ? undefined : view}
            empty="No deleted file was found."
            more={{
              "Last seen": ({ time, unsettled }) => (
                <>
                  <Time at={time} exact /> {unsettled && <Badge tone="warn">changing</Badge>}
                </>
              ),
            }}
          />
          <p class="muted">
            {value.examined < value.points &&
              `${count(value.examined)} of ${count(value.points)} recovery points were examined, so a short-lived file may be missing. `}
            {!value.exact && "There were too many changes to follow each one: choose a later time to see more. "}
            {items.some(({ unsettled }) => unsettled) && "A version marked “changing” may be half written. "}
          </p>
        </>
      )}
      {shown && <Comparison group={group.id} versions={files} shown={shown} onChange={setShown} />}
    </>
  );
}

interface Shown {
  version: Version;
  /** The version to compare it with. */
  from?: Version;
}

interface ComparisonProps {
  group: string;
  versions: Version[];
  shown: Shown;
  onChange: (shown: Shown) => void;
}

function Comparison({ group, versions, shown, onChange }: ComparisonProps) {
  const { version, from } = shown;
  const section = useRef<HTMLElement>(null);
  useEffect(() => section.current?.scrollIntoView({ block: "nearest" }), [shown]);
  // The search runs again after a restore, and may then name other points for the chosen versions.
  const known = [...versions, version, ...(from ? [from] : [])];
  const find = (point: string) => known.find((other) => other.point === point);
  const label = ({ point, time }: Version) =>
    time ? `${dateTime(millis(time))} ${zone(millis(time))} (${point})` : point;
  const options = Object.fromEntries(known.map((other) => [other.point, label(other)]));
  return (
    <section class="stack comparison" aria-label="Content" ref={section}>
      <div class="columns">
        <Select
          label="Version"
          name="version"
          options={options}
          value={version.point}
          onChange={(point) => onChange({ version: find(point)!, from })}
        />
        <Select
          label="Show the changes since"
          name="from"
          options={{ "": "Nothing: show the whole text", ...options }}
          value={from?.point ?? ""}
          onChange={(point) => onChange({ version, from: find(point) })}
        />
      </div>
      <Viewer group={group} path={version.path} point={version.point} from={from?.point ?? ""} />
    </section>
  );
}
