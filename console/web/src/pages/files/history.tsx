// What earlier recovery points have: the versions of a file, and the files deleted from a directory.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import { useState } from "preact/hooks";
import { api } from "../../api";
import { count, sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { useLoad } from "../../load";
import { TimeField } from "../../ui/field";
import { Empty, Problem } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Time } from "../../ui/time";
import { decode, encode } from "./path";
import { FileTable, type Item } from "./table";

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
    ({ entry, point, time }): (Item & { time?: Timestamp })[] =>
      entry ? [{ entry, point, time, path: deleted ? `${path}/${encode(entry.name)}` : path }] : [],
  );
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
            empty="No deleted file was found."
            more={{ "Last seen": ({ time }) => <Time at={time} exact /> }}
          />
          <p class="muted">
            {value.examined < value.points &&
              `${count(value.examined)} of ${count(value.points)} recovery points were examined, so a short-lived file may be missing. `}
            {!value.exact && "There were too many changes to follow each one: choose a later time to see more. "}
            {deleted &&
              items.some(({ entry }) => entry.kind === "directory") &&
              "A directory may have been emptied just before it was deleted: open it to check."}
          </p>
        </>
      )}
    </>
  );
}
