// The files of a recovery point. A name need not be UTF-8, so paths stay percent-encoded here.
import { useState } from "preact/hooks";
import { api } from "../api";
import { bytes, sentence } from "../format";
import type { FileEntry, ListFilesResponse, RestoreFilesResponse } from "../gen/admin/v1/files_pb";
import type { GroupProps } from "../group";
import { useLoad } from "../load";
import { go, href } from "../router";
import { may } from "../session";
import { Action } from "../ui/action";
import { Card, Table } from "../ui/layout";
import { Answer, Empty, Notice } from "../ui/notice";
import { StateOf, Warnings } from "../ui/point";
import { Time } from "../ui/time";
import { GoTo } from "./timeline/point";

const encode = (name: Uint8Array) =>
  String.fromCharCode(...name).replace(/[^\w.:-]/g, (c) => `%${c.charCodeAt(0).toString(16).padStart(2, "0")}`);
const decode = (path: string) =>
  Uint8Array.from(path.match(/%[\da-f]{2}|./gi) ?? [], (c) =>
    c.length > 1 ? parseInt(c.slice(1), 16) : c.charCodeAt(0),
  );
const text = (name: Uint8Array) => new TextDecoder().decode(name);

export function Files(props: GroupProps) {
  if (may("operate")) return <Browser {...props} />;
  return (
    <Card title="Files">
      <Empty>Files contain the protected data, so browsing them requires the role operator.</Empty>
    </Card>
  );
}

const reveal = (element: HTMLElement | null) => element?.scrollIntoView({ block: "center" });

function Restored({ result }: { result: RestoreFilesResponse }) {
  return (
    <div class="stack" role="status" ref={reveal}>
      <Notice tone="good">
        Restored to <code>{text(result.restored)}</code> on {result.host}. Check the copy as root, and move it to{" "}
        <code>{text(result.original)}</code>.
      </Notice>
      <Warnings of={result.warnings} />
    </div>
  );
}

function Browser({ group: { id: group, epoch, source }, query }: GroupProps) {
  const [at, after] = [query.get("at") || "latest", query.get("after") ?? ""];
  const parts = (query.get("path") ?? "")
    .split("/")
    .filter(Boolean)
    .map((part) => encode(decode(part)));
  const path = parts.join("/");
  const [waiting, setWaiting] = useState("");
  const [restored, setRestored] = useState<RestoreFilesResponse>();
  const listing = useLoad(
    async (options) => {
      const request = { group, point: at, path: decode(path), after: decode(after), waitSeconds: 1 };
      setWaiting("");
      for (;;) {
        const page = await api.listFiles(request, options);
        setWaiting(page.waiting);
        if (!page.waiting) return page;
        Object.assign(request, { point: page.point, waitSeconds: 10 });
      }
    },
    [group, at, path, after],
  );
  // Links name the position: one walk stays in one point.
  const link = (change: Record<string, string>) =>
    href(["groups", group, "files"], { at: listing.value?.point ?? at, path, ...change });

  const pathOf = (entry: FileEntry, directory: boolean) =>
    directory ? [...parts, encode(entry.name)].join("/") : path;

  function restore(entry: FileEntry, { point, directory }: ListFilesResponse) {
    if (entry.problem || !["file", "directory", "link"].includes(entry.kind)) return null;
    return (
      <Action
        local
        label="Restore"
        title={`Restore ${text(entry.name)}`}
        submit={`Restore to ${source}`}
        run={async () => setRestored(await api.restoreFiles({ group, point, path: decode(pathOf(entry, directory)) }))}
      >
        <p>
          The host puts a copy into a new directory on the same volume, which only root can enter. Nothing is
          overwritten. Keep this page open until the copy is complete.
        </p>
      </Action>
    );
  }

  function name(entry: FileEntry, { point, directory }: ListFilesResponse) {
    const own = pathOf(entry, directory);
    const shown = <bdi>{text(entry.name)}</bdi>;
    if (entry.problem)
      return (
        <>
          {shown}
          <small>{sentence(entry.problem)}. To mount the disk, open the recovery point as a test.</small>
        </>
      );
    if (entry.kind === "link")
      return (
        <>
          {shown} → <bdi>{text(entry.target)}</bdi>
        </>
      );
    if (entry.kind === "file")
      return (
        <a download href={`/download/file?${new URLSearchParams({ group, at: point })}&path=${own}`}>
          {shown}
        </a>
      );
    return entry.kind === "special" ? (
      shown
    ) : (
      <a href={link({ path: own })}>
        <strong>{shown}/</strong>
      </a>
    );
  }

  const last = listing.value?.truncated && listing.value.entries.at(-1);
  const holdsFiles = listing.value?.directory && listing.value.entries.some((entry) => entry.kind !== "volume");
  const archive = `/download/archive?${new URLSearchParams({ group, at: listing.value?.point ?? at })}&path=${path}`;
  return (
    <Card title="Files" actions={<GoTo epochs={epoch} choose={(point) => go(link({ at: point }))} />}>
      <nav class="row" aria-label="Path">
        <a href={link({ path: "" })}>Volumes</a>
        {parts.map((part, i) => (
          <span key={i}>
            / <a href={link({ path: parts.slice(0, i + 1).join("/") })}>{text(decode(part))}</a>
          </span>
        ))}
      </nav>
      <p role="status">{waiting && !listing.error && `${sentence(waiting)}…`}</p>
      {restored && <Restored key={text(restored.restored)} result={restored} />}
      <Answer of={listing}>
        {(value) => (
          <>
            <p class="muted">
              <StateOf time={value.time} point={value.point}>
                <a href={href(["groups", group], { at: value.point })}>{value.point}</a>
              </StateOf>
            </p>
            {value.warnings.map((warning) => (
              <Notice key={warning} tone="warn">
                {sentence(warning)}
              </Notice>
            ))}
            <Table
              rows={value.entries}
              id={(entry) => encode(entry.name)}
              empty="This directory is empty."
              actions={holdsFiles || !value.directory ? (entry) => restore(entry, value) : undefined}
              columns={{
                Name: (entry) => name(entry, value),
                Kind: (entry) => entry.format || sentence(entry.kind),
                Size: (entry) => ["file", "volume"].includes(entry.kind) && bytes(entry.size),
                Modified: (entry) => <Time at={entry.modified} />,
              }}
            />
          </>
        )}
      </Answer>
      <div class="row">
        {holdsFiles && (
          <a class="button" download href={archive}>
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
    </Card>
  );
}
