// A list of files, from which one or several can be restored.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { api } from "../../api";
import { bytes, plural, sentence } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import type { FileEntry, RestoreFilesResponse } from "../../gen/admin/v1/files_pb";
import { href } from "../../router";
import { session } from "../../session";
import { Action } from "../../ui/action";
import { Table } from "../../ui/layout";
import { Notice } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Time } from "../../ui/time";
import { downloadAddress } from "./content";
import { decode, text } from "./path";

/** A file in one recovery point. */
export interface Item {
  entry: FileEntry;
  path: string;
  point: string;
}

interface Props<T extends Item> {
  group: Group;
  items: T[];
  empty: string;
  /** Columns to show after the usual ones. */
  more?: Record<string, (item: T) => ComponentChildren>;
  /** The items are the versions of one file. */
  versions?: boolean;
  /** Replaces the link to the text of a regular file. */
  view?: (item: T) => ComponentChildren;
}

const id = ({ point, path }: Item) => `${point}/${path}`;
const restorable = ({ entry }: Item) => !entry.problem && ["file", "directory", "link"].includes(entry.kind);

export function FileTable<T extends Item>({ group, items, empty, more, versions, view }: Props<T>) {
  const [selected, setSelected] = useState<string[]>([]);
  const [restored, setRestored] = useState<RestoreFilesResponse[]>([]);
  const chosen = items.filter((item) => selected.includes(id(item)));
  const several = !versions && items.filter(restorable).length > 1;

  /** A file that was restored is no longer selected, so a second attempt begins with the one that failed. */
  async function restore(list: Item[]) {
    for (const item of list) {
      const result = await api.restoreFiles({ group: group.id, point: item.point, path: decode(item.path) });
      setRestored((earlier) => [...earlier, result]);
      setSelected((ids) => ids.filter((other) => other !== id(item)));
    }
  }

  const action = (label: string, what: string, list: Item[]) => (
    <Action
      local
      label={label}
      title={`Restore ${what}`}
      submit={`Restore to ${group.source}`}
      disabled={!list.length}
      run={() => restore(list)}
    >
      <p>
        {session.value?.person?.demo
          ? "The demo has no mounted disks, so it writes the files straight back. A real host puts copies into a new directory."
          : "The host puts each copy into a new directory on the same volume, which only root can enter. Nothing is overwritten. Keep this page open until the copy is complete."}
      </p>
    </Action>
  );

  const checkbox = (item: Item) => (
    <input
      type="checkbox"
      aria-label={`Select ${text(item.entry.name)}`}
      checked={selected.includes(id(item))}
      onChange={({ currentTarget: { checked } }) =>
        setSelected((ids) => (checked ? [...ids, id(item)] : ids.filter((other) => other !== id(item))))
      }
    />
  );

  const viewLink = ({ point, path }: Item) => (
    <a class="button" href={href(["groups", group.id, "files"], { at: point, path })}>
      View
    </a>
  );

  const actions = (item: T) =>
    restorable(item) && (
      <>
        {action("Restore", text(item.entry.name), [item])}
        {item.entry.kind === "file" && (view ?? viewLink)(item)}
        {!versions && item.entry.kind === "file" && (
          <a class="button" href={href(["groups", group.id, "files"], { path: item.path, view: "versions" })}>
            Versions
          </a>
        )}
      </>
    );

  return (
    <>
      {restored.length > 0 && <Restored key={restored.length} results={restored} />}
      <Table
        rows={items}
        id={id}
        empty={empty}
        actions={items.some(restorable) && actions}
        columns={{
          Name: (item) => (
            <>
              {several && restorable(item) && checkbox(item)} <Name group={group.id} item={item} />
            </>
          ),
          Kind: ({ entry }) => entry.format || sentence(entry.kind),
          Size: ({ entry }) => ["file", "volume"].includes(entry.kind) && bytes(entry.size),
          Modified: ({ entry }) => <Time at={entry.modified} />,
          ...more,
        }}
      />
      {several && <div class="row">{action("Restore selected", plural(chosen.length, "item"), chosen)}</div>}
    </>
  );
}

function Name({ group, item: { entry, path, point } }: { group: string; item: Item }) {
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
      <a download href={downloadAddress(group, point, path)}>
        {shown}
      </a>
    );
  return entry.kind === "special" ? (
    shown
  ) : (
    <a href={href(["groups", group, "files"], { at: point, path })}>
      <strong>{shown}/</strong>
    </a>
  );
}

const reveal = (element: HTMLElement | null) => element?.scrollIntoView({ block: "center" });

function Restored({ results }: { results: RestoreFilesResponse[] }) {
  return (
    <div class="stack" role="status" ref={reveal}>
      {results.map(({ restored, original, host }, i) => (
        <Notice key={i} tone="good">
          Restored to <code>{text(restored)}</code> on {host}.
          {text(restored) !== text(original) && (
            <>
              {" "}
              Check the copy as root, and move it to <code>{text(original)}</code>.
            </>
          )}
        </Notice>
      ))}
      <Warnings of={[...new Set(results.flatMap(({ warnings }) => warnings))]} />
    </div>
  );
}
