// The files of a recovery point.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { GroupProps } from "../../group";
import { useLoad } from "../../load";
import { go, href } from "../../router";
import { download, may } from "../../session";
import { text as fieldText } from "../../ui/field";
import { Card } from "../../ui/layout";
import { Answer, Empty, Notice } from "../../ui/notice";
import { StateOf } from "../../ui/point";
import { GoTo } from "../timeline/point";
import { History } from "./history";
import { decode, encode, text } from "./path";
import { FileTable } from "./table";
import { Viewer } from "./viewer";

export function Files({ group, query }: GroupProps) {
  const [at, view] = [query.get("at") || "latest", query.get("view")];
  const parts = encode(decode(query.get("path") ?? ""))
    .split("/")
    .filter(Boolean);
  const path = parts.join("/");
  const link = (change: Record<string, string>) => href(["groups", group.id, "files"], { at, path, ...change });
  if (!may("operate"))
    return (
      <Card title="Files">
        <Empty>Files contain the protected data, so browsing them requires the role operator.</Empty>
      </Card>
    );
  return (
    <Card title="Files" actions={<GoTo epochs={group.epoch} choose={(point) => go(link({ at: point }))} />}>
      <nav class="row" aria-label="Path">
        <a href={link({ path: "" })}>Volumes</a>
        {parts.map((part, i) => (
          <span key={i}>
            / <a href={link({ path: parts.slice(0, i + 1).join("/") })}>{text(decode(part))}</a>
          </span>
        ))}
      </nav>
      {view ? (
        <History key={view + path} group={group} path={path} until={at} deleted={view === "deleted"} />
      ) : (
        <Listing
          group={group}
          at={at}
          path={path}
          after={query.get("after") ?? ""}
          search={query.get("search") ?? ""}
        />
      )}
    </Card>
  );
}

interface Props {
  group: Group;
  at: string;
  path: string;
  after: string;
  search: string;
}

function Content({ group, path, point }: { group: string; path: string; point: string }) {
  const [changes, setChanges] = useState(false);
  return (
    <>
      <div class="heading">
        <h3>{changes ? "Changes from this recovery point to the newest" : "Content"}</h3>
        <button type="button" onClick={() => setChanges(!changes)}>
          {changes ? "Show the content" : "Show later changes"}
        </button>
      </div>
      <Viewer group={group} path={path} point={changes ? "latest" : point} from={changes ? point : ""} />
    </>
  );
}

function Listing({ group, at, path, after, search }: Props) {
  const [waiting, setWaiting] = useState("");
  const listing = useLoad(
    async (options) => {
      const request = { group: group.id, point: at, path: decode(path), after: decode(after), search, waitSeconds: 1 };
      setWaiting("");
      for (;;) {
        const page = await api.listFiles(request, options);
        setWaiting(page.waiting);
        if (!page.waiting) return page;
        Object.assign(request, { point: page.point, waitSeconds: 10 });
      }
    },
    [group.id, at, path, after, search],
  );
  // Links name the position: one walk stays in one point.
  const point = listing.value?.point ?? at;
  const link = (change: Record<string, string>) => href(["groups", group.id, "files"], { at: point, path, ...change });
  const last = listing.value?.truncated && listing.value.entries.at(-1);
  const inFileSystem = path && listing.value?.directory && !listing.value.entries.some(({ kind }) => kind === "volume");
  return (
    <>
      {inFileSystem && (
        <form
          class="row"
          role="search"
          onSubmit={(event) => {
            event.preventDefault();
            go(link({ search: fieldText(new FormData(event.currentTarget), "search") }));
          }}
        >
          <input
            type="search"
            name="search"
            aria-label="Part of a name"
            placeholder="Part of a name"
            defaultValue={search}
          />
          <button type="submit">Search here and below</button>
          <a class="button" href={link({ view: "deleted" })}>
            Deleted files
          </a>
        </form>
      )}
      <p role="status">{waiting && !listing.error && `${sentence(waiting)}…`}</p>
      <Answer of={listing}>
        {(value) => (
          <>
            <p class="muted">
              <StateOf time={value.time} point={value.point}>
                <a href={href(["groups", group.id], { at: value.point })}>{value.point}</a>
              </StateOf>
            </p>
            {value.warnings.map((warning) => (
              <Notice key={warning} tone="warn">
                {sentence(warning)}
              </Notice>
            ))}
            <FileTable
              group={group}
              empty={search ? "No name contains this text." : "This directory is empty."}
              items={value.entries.map((entry) => ({
                entry,
                point: value.point,
                path: value.directory ? [path, encode(entry.name)].filter(Boolean).join("/") : path,
              }))}
              view={value.directory ? undefined : () => null}
            />
            {!value.directory && value.entries[0]?.kind === "file" && !value.entries[0].problem && (
              <Content key={value.point + path} group={group.id} path={path} point={value.point} />
            )}
          </>
        )}
      </Answer>
      <div class="row">
        {inFileSystem && !search && (
          <a class="button" download href={`${download("archive", { group: group.id, at: point })}&path=${path}`}>
            Download this directory
          </a>
        )}
        {after && (
          <a class="button" href={link({})}>
            First page
          </a>
        )}
        {last && (
          <a class="button" href={link({ after: encode(last.name) })}>
            Next page
          </a>
        )}
      </div>
    </>
  );
}
