// The fields of dialogs and forms.
import type { ComponentChildren, InputHTMLAttributes } from "preact";
import { useId, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { now } from "../clock";
import { dateTime, labels, zone } from "../format";
import { parseTime, rfc3339, toMillis } from "../when";

/** The value of a text field, without the spaces that pasting leaves around it. */
export const text = (fields: FormData, name: string) => ((fields.get(name) ?? "") as string).trim();

export interface Labels {
  label: string;
  help?: ComponentChildren;
  /** Shown in place of the help. */
  error?: string;
}

/** The attributes of the control inside Labelled. */
export const described = (id: string, { help, error }: Labels) => ({
  id,
  "aria-describedby": error || help ? `${id}-help` : undefined,
  "aria-invalid": error ? true : undefined,
});

export function Labelled({ id, label, help, error, children }: Labels & { id: string; children: ComponentChildren }) {
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children}
      {(error || help) && (
        <small id={`${id}-help`} class={error && "tinted bad"}>
          {error || help}
        </small>
      )}
    </div>
  );
}

export function Field({ label, help, error, ...input }: Omit<InputHTMLAttributes<HTMLInputElement>, "role"> & Labels) {
  const id = useId();
  const texts = { label, help, error };
  return (
    <Labelled id={id} {...texts}>
      <input {...described(id, texts)} autocomplete="off" autocapitalize="off" spellcheck={false} {...input} />
    </Labelled>
  );
}

/** A secret, which the page never gets back. If one is stored, an empty field keeps it. */
export function SecretField({
  stored,
  required,
  ...field
}: { stored: boolean; required?: boolean; name: string; placeholder?: string } & Labels) {
  return (
    <Field
      type="password"
      autocomplete="new-password"
      required={required && !stored}
      placeholder={stored ? "Unchanged" : required ? undefined : "Optional"}
      {...field}
    />
  );
}

export function TextArea({ name, ...texts }: { name: string } & Labels) {
  const id = useId();
  return (
    <Labelled id={id} {...texts}>
      <textarea {...described(id, texts)} name={name} rows={3} spellcheck={false} />
    </Labelled>
  );
}

interface TimeOptions {
  /** A day stands for its last instant, and not for its first. */
  end?: boolean;
  /** "friday" and "30d" are in the future. */
  future?: boolean;
}

const localTime = (ms: number) => `${dateTime(ms)} ${zone(ms)}`;

/** A typed time in RFC 3339 and as the console shows it, or the reason why it is not a time. */
export function readTime(
  typed: string,
  at: number,
  { end, future }: TimeOptions,
): { time: string; meaning?: string; error?: string } {
  if (!typed.trim()) return { time: "" };
  try {
    const ns = parseTime(typed, at, future)?.[end ? "last" : "first"];
    if (ns === undefined) return { time: "", error: `Write a time such as ${examples(future)}.` };
    return { time: rfc3339(ns), meaning: localTime(toMillis(ns)) };
  } catch (error) {
    return { time: "", error: (error as Error).message };
  }
}

const examples = (future?: boolean) =>
  future ? "30 days, friday or 2030-12-31" : "-1h, yesterday 14:00 or 2026-12-26";

interface TimeProps extends TimeOptions {
  label: string;
  /** Makes it a required field of a dialog. */
  name?: string;
  value?: string;
  /** Called on Enter and on leaving the field, unless the text is not a time. */
  onChange?: (time: string) => void;
}

/** Accepts the times that the command line accepts, and shows what they mean. Its values are in RFC 3339, or empty. */
export function TimeField({ label, name, value = "", onChange, ...options }: TimeProps) {
  const [typed, setTyped] = useState("");
  const { time, meaning, error } = useMemo(() => readTime(typed, now(), options), [typed]);
  useLayoutEffect(() => {
    if (value !== time) setTyped(readTime(value, now(), options).meaning ?? value);
  }, [value]);
  return (
    <>
      <Field
        label={label}
        help={meaning === typed ? undefined : meaning}
        error={error}
        placeholder={examples(options.future)}
        required={!!name}
        value={typed}
        onInput={({ currentTarget: input }) => {
          setTyped(input.value);
          input.setCustomValidity(readTime(input.value, now(), options).error ?? "");
        }}
        onChange={({ currentTarget: input }) => {
          const read = input.value === typed ? { time, error } : readTime(input.value, now(), options);
          if (!read.error) onChange?.(read.time);
        }}
      />
      {name && <input type="hidden" name={name} value={time} />}
    </>
  );
}

interface SelectProps extends Labels {
  name: string;
  /** Labels by value. */
  options: Record<string, string>;
  value: string;
  onChange: (value: string) => void;
}

export function Select({ name, options, value, onChange, ...texts }: SelectProps) {
  const id = useId();
  return (
    <Labelled id={id} {...texts}>
      <select
        {...described(id, texts)}
        name={name}
        value={value}
        onChange={(event) => onChange(event.currentTarget.value)}
      >
        {Object.entries(options).map(([option, title]) => (
          <option key={option} value={option}>
            {title}
          </option>
        ))}
      </select>
    </Labelled>
  );
}

/** The attributes of a field that takes a name. */
export const nameRule = {
  pattern: "[A-Za-z0-9._\\-]{1,64}",
  title: "Up to 64 letters, digits, dots, hyphens and underscores",
};

/** The field "name", for what the site accepts as a name. */
export function NameField({ example }: { example: string }) {
  const rule = `${nameRule.title}, such as ${example}`;
  return <Field label="Name" name="name" required {...nameRule} title={rule} help={rule} />;
}

/** The field "labels", which parseLabels reads. */
export function LabelsField({ initial = {} }: { initial?: Record<string, string> }) {
  const help = "For example env=prod, rack=4. Policies choose their groups by labels.";
  return <Field label="Labels" name="labels" defaultValue={labels(initial)} help={help} />;
}

interface OptionProps {
  name: string;
  value?: string;
  on?: boolean;
  children: ComponentChildren;
}

/** A check box. FormData has its name only if it is ticked. */
export function Option({ name, value, on, children }: OptionProps) {
  return (
    <label class="option">
      <input type="checkbox" name={name} value={value} defaultChecked={on} />
      <span>{children}</span>
    </label>
  );
}
