// One of a few ways, each with a line on what it means.
import { useId } from "preact/hooks";

interface Props<T extends string> {
  label: string;
  options: Record<T, { title: string; text: string }>;
  value: T;
  onChange: (value: T) => void;
}

export function Choice<T extends string>({ label, options, value, onChange }: Props<T>) {
  const name = useId();
  return (
    <fieldset class="choice">
      <legend class="unseen">{label}</legend>
      {(Object.keys(options) as T[]).map((option) => (
        <label key={option}>
          <input type="radio" name={name} checked={option === value} onChange={() => onChange(option)} />
          <strong>{options[option].title}</strong>
          <small>{options[option].text}</small>
        </label>
      ))}
    </fieldset>
  );
}
