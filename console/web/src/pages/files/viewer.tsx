// The text of a file, or its changes between two recovery points.
import { bytes, count, plural } from "../../format";
import { useLoad } from "../../load";
import { Answer, Empty, Notice } from "../../ui/notice";
import { compare, rowsOf } from "./compare";
import { decodeText, downloadAddress, maxSize, readFile, type Text } from "./content";
import { Lines } from "./lines";

interface Props {
  group: string;
  path: string;
  point: string;
  /** The point to compare with. Empty: show the whole text. */
  from: string;
}

export function Viewer({ group, path, point, from }: Props) {
  const view = useLoad(
    async ({ signal }) => {
      const read = (at: string) => readFile(`${downloadAddress(group, at, path)}&alone`, signal);
      const content = await read(point);
      if (!from) return showText(content);
      return showChanges(content && (await read(from)), content);
    },
    [group, path, point, from],
  );
  return <Answer of={view}>{(shown) => shown}</Answer>;
}

const format = ({ encoding, lineEnds }: Text) => (lineEnds ? `${encoding}, ${lineEnds} line ends` : encoding);

/** Each line takes far more memory than its text, so maxSize alone is not enough. */
const maxLines = 100_000;
const hasTooManyLines = ({ text }: Text) => text.replace(/\n$/, "").split("\n", maxLines + 1).length > maxLines;

const describeBinary = (content: Uint8Array) => (content.some(Boolean) ? "is not text" : "contains only zero bytes");

function showText(content: Uint8Array | null) {
  if (!content) return <Empty>This file is larger than {bytes(maxSize)}. Download it to read it.</Empty>;
  if (!content.length) return <Empty>This file is empty.</Empty>;
  const text = decodeText(content);
  if (!text) return <Empty>This file {describeBinary(content)}. Download it to examine it.</Empty>;
  if (hasTooManyLines(text))
    return <Empty>This file has more than {count(maxLines)} lines. Download it to read it.</Empty>;
  const rows = rowsOf(text);
  return (
    <>
      <p class="muted">
        {plural(rows.length, "line")}, {format(text)}.
      </p>
      {rows.length > 0 && <Lines rows={rows} />}
    </>
  );
}

async function showChanges(older: Uint8Array | null, newer: Uint8Array | null) {
  if (!older || !newer) return <Empty>A version is larger than {bytes(maxSize)}. Download both to compare them.</Empty>;
  if (older.length === newer.length && older.every((byte, i) => byte === newer[i]))
    return <Empty>Both versions have the same content.</Empty>;
  const [a, b] = [decodeText(older), decodeText(newer)];
  if (!a || !b) {
    const reason = a || b ? `the ${a ? "second" : "first"} ${describeBinary(a ? newer : older)}` : "neither is text";
    return <Empty>The versions differ, and {reason}. Download both to compare them.</Empty>;
  }
  if ([a, b].some(hasTooManyLines))
    return <Empty>A version has more than {count(maxLines)} lines. Download both to compare them.</Empty>;
  const { rows, removed, added, coarse } = await compare(a, b);
  const converted = a.encoding !== b.encoding || (a.lineEnds && b.lineEnds && a.lineEnds !== b.lineEnds);
  return (
    <>
      {converted && (
        <Notice tone="warn">
          The format changed from “{format(a)}” to “{format(b)}”.
        </Notice>
      )}
      {coarse && (
        <Notice tone="warn">
          There are too many changes to find each one. All lines from the first change to the last are shown as changed.
        </Notice>
      )}
      <p class="muted">
        {plural(removed, "line")} removed, {plural(added, "line")} added.
        {!older.length && " The first version is empty."}
        {!newer.length && " The second version is empty."}
      </p>
      {rows.length > 0 && <Lines rows={rows} changes />}
    </>
  );
}
