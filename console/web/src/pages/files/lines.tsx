// Numbered lines of a guest's file. The content is untrusted: it only ever becomes text nodes.
import "./lines.css";
import { Fragment } from "preact";
import { useState } from "preact/hooks";
import { count, plural } from "../../format";
import { commonEnds, type Row } from "./compare";
import { invalidByte } from "./content";

/** The middle of a longer stretch of text is left out. */
const maxStretch = 2000;
/** How much is added to the page at a time. A character costs 1, and elements cost more. */
const [pageSize, rowCost, escapeCost] = [150_000, 200, 10];

function rowsThatFit(rows: Row[], budget: number): number {
  let n = 0;
  for (; n < rows.length && budget > 0; n++) {
    const sample = rows[n]!.line.slice(0, maxStretch).trimEnd();
    budget -= rowCost + sample.length + escapeCost * Math.floor(sample.split(invisible).length / 2);
  }
  return n;
}

const signs = { same: "", removed: "−", added: "+" };
const tones = { same: undefined, removed: "bad", added: "good" };

export function Lines({ rows, changes }: { rows: Row[]; changes?: boolean }) {
  const [pages, setPages] = useState(1);
  const shown = rowsThatFit(rows, pages * pageSize);
  return (
    <>
      <table class="lines" aria-label={changes ? "Changed lines" : "Lines"}>
        <tbody>
          {rows.slice(0, shown).map((row, i) => (
            <Fragment key={i}>
              {row.skipped && (
                <tr class="skipped">
                  <td colSpan={4}>{plural(row.skipped, "unchanged line")}</td>
                </tr>
              )}
              <tr class={tones[row.kind]}>
                {changes && <td class="number">{row.before}</td>}
                <td class="number">{row.after}</td>
                {changes && <td class="sign">{signs[row.kind]}</td>}
                <td class="line">
                  <Line {...row} />
                </td>
              </tr>
            </Fragment>
          ))}
        </tbody>
      </table>
      {shown < rows.length && (
        <button type="button" onClick={() => setPages(pages + 1)}>
          Show more ({count(rows.length - shown)} left)
        </button>
      )}
    </>
  );
}

/** Whether cutting text at index would split a surrogate pair. */
const splitsPair = (text: string, index: number) => (text.codePointAt(index - 1) ?? 0) > 0xffff;

function Line({ line, counterpart }: Row) {
  const text = line.replace(/\n$/, "");
  let [start, end] = counterpart ? commonEnds(text, counterpart.replace(/\n$/, "")) : [0, 0];
  if (splitsPair(text, start)) start--;
  if (splitsPair(text, text.length - end)) end--;
  const changed = text.slice(start, text.length - end);
  return (
    <>
      {start + end > 0 ? (
        <>
          <Stretch text={text.slice(0, start)} most={maxStretch / 5} />
          {changed && (
            <mark>
              <Stretch text={changed} />
            </mark>
          )}
          <Stretch text={text.slice(text.length - end)} most={maxStretch / 5} />
        </>
      ) : (
        <Stretch text={text} />
      )}
      {text === line && <span class="note">no newline at end of file</span>}
    </>
  );
}

function Stretch({ text, most = maxStretch }: { text: string; most?: number }) {
  if (text.length <= most) return <Visible text={text} />;
  const cut = (index: number) => (splitsPair(text, index) ? index - 1 : index);
  const [from, to] = [cut(most / 4), cut(text.length - most / 4)];
  return (
    <>
      <Visible text={text.slice(0, from)} />
      <span class="note">{count(to - from)} characters not shown</span>
      <Visible text={text.slice(to)} />
    </>
  );
}

/** Characters that have no shape, look like a space, or change the order or layout of the text around them. */
const invisible = /((?![\t ])[\p{Cc}\p{Cf}\p{Cs}\p{Z}\p{Default_Ignorable_Code_Point}])/u;

function nameOf(character: string): string {
  if (character === "\r") return "CR";
  const code = character.codePointAt(0)!;
  const hex = (n: number) => n.toString(16).toUpperCase();
  return /\p{Cs}/u.test(character) ? `\\x${hex(code - invalidByte)}` : `U+${hex(code).padStart(4, "0")}`;
}

export function Visible({ text }: { text: string }) {
  return (
    <>
      {text.split(invisible).map((part, i) =>
        i % 2 ? (
          <span key={i} class="escape">
            {nameOf(part)}
          </span>
        ) : (
          part
        ),
      )}
    </>
  );
}
