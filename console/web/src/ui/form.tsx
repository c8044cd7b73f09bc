// Fields that edit the keys of a policy or plan. They check nothing themselves, and show the errors that the site finds.
import "./form.css";
import { type ComponentChildren, createContext } from "preact";
import { useContext, useId, useRef, useState } from "preact/hooks";
import { now } from "../clock";
import type { Definition, Path } from "../definition";
import { labels, sentence } from "../format";
import type { PlanFault } from "../gen/admin/v1/plan_pb";
import type { Unit } from "../retention";
import { described, Field, Labelled, readTime, Select } from "./field";
import { RetentionFields, SpanField } from "./span";

interface Form {
  doc: Definition;
  faults: PlanFault[];
  /** Must be called after each change of doc. */
  changed: () => void;
}

export const FormContext = createContext<Form | undefined>(undefined);
export const useForm = () => useContext(FormContext)!;

export interface Setting {
  label: string;
  help?: string;
  /** Without a kind, it is a duration if it has a unit, a choice if it has options, and otherwise a line of text. */
  kind?: Exclude<keyof typeof controls, "span" | "choice" | "text">;
  unit?: Unit;
  /** Labels by value. The value "" stands for an absent key. */
  options?: Record<string, string>;
  suggestions?: string[];
}

/** Settings by their keys, such as "archive.every". */
export type Settings = Record<string, Setting>;

interface Bound extends Omit<Setting, "kind"> {
  path: Path;
  value: string;
  error: string;
  /** An empty value removes the key. */
  set: (value: string) => void;
}

function Text({ label, help, error, value, set, suggestions }: Bound) {
  const id = useId();
  const [typed, setTyped] = useState(value);
  return (
    <>
      <Field
        {...{ label, help, error }}
        list={suggestions && id}
        value={typed}
        onInput={({ currentTarget }) => {
          setTyped(currentTarget.value);
          set(currentTarget.value.trim());
        }}
      />
      {suggestions && (
        <datalist id={id}>
          {suggestions.map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
      )}
    </>
  );
}

/** A text in which spaces and line ends matter. */
function Verbatim({ value, set, ...field }: Bound) {
  const id = useId();
  return (
    <Labelled id={id} {...field}>
      <textarea
        {...described(id, field)}
        rows={value.split("\n").length}
        value={value}
        onInput={(event) => set(event.currentTarget.value)}
      />
    </Labelled>
  );
}

/** A time in the future, or one of the suggested words. */
function Moment(field: Bound) {
  const resolve = (typed: string) =>
    (!field.suggestions?.includes(typed) && readTime(typed, now(), { future: true }).time) || typed;
  const { meaning } = readTime(/^\d/.test(field.value) ? field.value : "", now(), {});
  return <Text {...field} help={meaning ?? field.help} set={(typed) => field.set(resolve(typed))} />;
}

const split = (text: string) => text.split(/[\s,]+/).filter(Boolean);

/** A set of words: check boxes if there are options, and otherwise a line of text. */
function Words(field: Bound) {
  const { doc, changed } = useForm();
  const words = doc.words(field.path);
  function set(next: string[]) {
    doc.setWords(field.path, next);
    changed();
  }
  if (!field.options) return <Text {...field} value={words.join(", ")} set={(text) => set(split(text))} />;
  return (
    <fieldset class="field">
      <legend>{field.label}</legend>
      <div class="row">
        {Object.entries(field.options).map(([word, label]) => (
          <Tick
            key={word}
            label={label}
            on={words.includes(word)}
            set={(on) => set(on ? [...words, word] : words.filter((other) => other !== word))}
          />
        ))}
      </div>
      <small>{field.help}</small>
    </fieldset>
  );
}

function LabelSet(field: Bound) {
  const { doc, changed } = useForm();
  function set(text: string) {
    for (const key of Object.keys(doc.entries(field.path))) doc.set([...field.path, key], undefined);
    // Incomplete and repeated labels are passed on for the site to refuse. Dropping them would match other groups.
    for (const label of split(text.replace(/\s*=\s*/g, "="))) {
      const [key = "", ...value] = label.split("=");
      const path = [...field.path, key];
      doc.set(path, (doc.has(path) ? `${doc.get(path)}, ` : "") + value.join("="));
    }
    changed();
  }
  return <Text {...field} value={labels(doc.entries(field.path))} set={set} />;
}

function Tick({ label, on, set }: { label: string; on: boolean; set: (on: boolean) => void }) {
  return (
    <label class="option">
      <input type="checkbox" checked={on} onChange={(event) => set(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

export const exampleRetention = "every=15m,1s=1d,1m=3d,1h=14d,1d=90d";

function Retention({ value, error, set }: Bound) {
  const last = useRef(exampleRetention);
  if (value) last.current = value;
  return (
    <div class="stack wide">
      <Tick label="This policy sets the retention" on={!!value} set={(on) => set(on ? last.current : "")} />
      {value && <RetentionFields initial={value} onChange={set} />}
      {error && <small class="tinted bad">{error}</small>}
    </div>
  );
}

function Choice({ options, value, set, path, ...field }: Bound) {
  const all: Record<string, string> = { "": "Not set", ...options };
  if (!Object.hasOwn(all, value)) all[value] = value;
  return <Select {...field} name={path.join(".")} options={all} value={value} onChange={set} />;
}

const controls = {
  text: Text,
  verbatim: Verbatim,
  time: Moment,
  words: Words,
  labels: LabelSet,
  retention: Retention,
  choice: Choice,
  span: ({ value, set, ...field }: Bound) => <SpanField {...field} initial={value} onChange={set} />,
  flag: ({ label, value, set }: Bound) => (
    <Tick label={label} on={/^true$/i.test(value)} set={(on) => set(on ? "true" : "")} />
  ),
};

/** The key of a fault as a path joined by dots. */
const placeOf = ({ key }: PlanFault) => key.replace(/\[(\d+)]/g, ".$1");

export function Control({ path, setting }: { path: Path; setting: Setting }) {
  const { doc, faults, changed } = useForm();
  const error = faults
    .filter((fault) => `${placeOf(fault)}.`.startsWith(`${path.join(".")}.`))
    .map(({ message, hint }) => sentence(hint ? `${message} (${hint})` : message))
    .join(". ");
  function set(value: string) {
    const inList = typeof path.at(-1) === "number"; // An argument may be empty.
    doc.set(path, value || inList ? value : undefined);
    changed();
  }
  const Kind = controls[setting.kind ?? (setting.unit ? "span" : setting.options ? "choice" : "text")];
  return <Kind {...setting} path={path} value={doc.get(path)} error={error} set={set} />;
}

interface FieldsProps {
  of: Settings;
  /** The path below which the keys are. */
  at?: Path;
}

export function Fields({ of, at = [] }: FieldsProps) {
  return (
    <div class="fields">
      {Object.entries(of).map(([key, setting]) => (
        <Control key={key} path={[...at, ...key.split(".")]} setting={setting} />
      ))}
    </div>
  );
}

/** Fields that start folded, unless one of them is set. */
export function Section({ title, of, at = [] }: FieldsProps & { title: string }) {
  const { doc } = useForm();
  const [open] = useState(() => Object.keys(of).some((key) => doc.has([...at, ...key.split(".")])));
  return (
    <details open={open}>
      <summary>{title}</summary>
      <Fields of={of} at={at} />
    </details>
  );
}

interface ListProps {
  title: string;
  path: Path;
  noun: string;
  ordered?: boolean;
  /** New items, by the labels of the buttons that add them. */
  add: Record<string, string | Record<string, string>>;
  children: (item: Path) => ComponentChildren;
}

export function List({ title, path, noun, ordered, add, children }: ListProps) {
  const { doc, faults, changed } = useForm();
  const list = useRef<HTMLFieldSetElement>(null);
  const items = doc.items(path);

  function move(from: number, to?: number) {
    doc.move(path, from, to);
    changed();
    list.current?.focus({ preventScroll: true }); // The pressed button may be gone.
  }

  function append(item: ListProps["add"][string]) {
    doc.append(path, item);
    changed();
  }

  const button = (label: string, i: number, to?: number) => (
    <button type="button" aria-label={`${label}: ${noun} ${i + 1}`} onClick={() => move(i, to)}>
      {label}
    </button>
  );
  return (
    <fieldset class="stack list" aria-label={title} ref={list} tabIndex={-1}>
      {items.length > 0 && <h3>{title}</h3>}
      {items.map((item, i) => (
        <fieldset key={item} class="stack item" aria-label={`${noun} ${i + 1}`}>
          <div class="heading">
            <strong>
              {noun} {i + 1}
            </strong>
            <div class="row">
              {ordered && i > 0 && button("Up", i, i - 1)}
              {ordered && i < items.length - 1 && button("Down", i, i + 1)}
              {button("Remove", i)}
            </div>
          </div>
          {children([...path, i])}
          {faults
            .filter((fault) => placeOf(fault) === [...path, i].join("."))
            .map(({ message }) => (
              <small key={message} class="tinted bad">
                {sentence(message)}
              </small>
            ))}
        </fieldset>
      ))}
      <div class="row">
        {!items.length && <h3>{title}</h3>}
        {Object.entries(add).map(([label, item]) => (
          <button key={label} type="button" onClick={() => append(item)}>
            {label}
          </button>
        ))}
      </div>
    </fieldset>
  );
}
