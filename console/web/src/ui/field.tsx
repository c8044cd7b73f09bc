// The fields of dialogs and forms.
import type { ComponentChildren, InputHTMLAttributes } from "preact";
import { useId } from "preact/hooks";
import { labels } from "../format";

/** The value of a text field, without the spaces that pasting leaves around it. */
export const text = (fields: FormData, name: string) => ((fields.get(name) ?? "") as string).trim();

type Props = Omit<InputHTMLAttributes<HTMLInputElement>, "role"> & { label: string; help?: ComponentChildren };

export function Field({ label, help, ...input }: Props) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <input
        id={id}
        aria-describedby={help ? `${id}-help` : undefined}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        {...input}
      />
      {help && <small id={`${id}-help`}>{help}</small>}
    </div>
  );
}

interface SelectProps {
  label: string;
  name: string;
  /** Labels by value. */
  options: Record<string, string>;
  value: string;
  onChange: (value: string) => void;
}

export function Select({ label, name, options, value, onChange }: SelectProps) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} name={name} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {Object.entries(options).map(([option, title]) => (
          <option key={option} value={option}>
            {title}
          </option>
        ))}
      </select>
    </div>
  );
}

/** The field "name", for what the site accepts as a name. */
export function NameField({ example }: { example: string }) {
  const rule = `Up to 64 letters, digits, dots, hyphens and underscores, such as ${example}`;
  return <Field label="Name" name="name" required pattern="[A-Za-z0-9._\-]{1,64}" title={rule} help={rule} />;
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
