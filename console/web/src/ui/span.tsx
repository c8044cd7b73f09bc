// Fields for a duration, and for the durations of a retention policy.
import "./form.css";
import { useId, useRef, useState } from "preact/hooks";
import { parseRetention, type Rule, spanSeconds, splitSpan, type Unit, unitNames } from "../retention";
import { described, Labelled, type Labels } from "./field";

interface Props {
  initial: string;
  onChange: (value: string) => void;
}

const isNumber = (text: string) => /^\d*\.?\d+$|^\d+\.$/.test(text.trim());

/** A number and a unit. Any other text, such as 1h30m, is passed on for the site to judge. */
export function SpanField({ initial, onChange, unit: usual = "d", ...labels }: Props & Labels & { unit?: Unit }) {
  const id = useId();
  const split = splitSpan(initial);
  const [[amount, unit], setBoth] = useState<[string, Unit]>([String(split?.[0] ?? initial), split?.[1] ?? usual]);

  function change(n: string, u: Unit) {
    setBoth([n, u]);
    if (!isNumber(n)) onChange(n.trim());
    else onChange(u === "d" && +n % 1 ? `${Math.round(+n * 86400)}s` : `${+n}${u}`); // The site takes only whole days.
  }

  return (
    <Labelled id={id} {...labels}>
      <div class="span">
        <input
          {...described(id, labels)}
          inputMode="decimal"
          autocomplete="off"
          value={amount}
          onInput={(event) => change(event.currentTarget.value, unit)}
        />
        {(!amount || isNumber(amount)) && (
          <select
            aria-label={`${labels.label}: unit`}
            value={unit}
            onInput={(event) => change(amount, event.currentTarget.value as Unit)}
          >
            {Object.entries(unitNames).map(([value, name]) => (
              <option key={value} value={value}>
                {amount === "1" ? name : `${name}s`}
              </option>
            ))}
          </select>
        )}
      </div>
    </Labelled>
  );
}

function rulesOf(policy: string) {
  const rules = parseRetention(policy);
  const named = (step: string) => rules.findLast((rule) => rule.step === step) ?? { step, keep: "" };
  const tiers = rules.filter(({ step }) => step !== "every" && step !== "bookmarks");
  return { every: named("every"), bookmarks: named("bookmarks"), tiers };
}

/** Edits a retention policy, which is also the value of the field "policy". */
export function RetentionFields({ initial, onChange }: { initial: string; onChange?: Props["onChange"] }) {
  const [{ every, tiers, bookmarks }, setRules] = useState(() => rulesOf(initial));
  const [policy, setPolicy] = useState(initial);
  const add = useRef<HTMLButtonElement>(null);

  function update(next: Rule[]) {
    const sorted = next.toSorted((a, b) => spanSeconds(a.step) - spanSeconds(b.step));
    const text = [every, ...sorted, ...(bookmarks.keep ? [bookmarks] : [])]
      .filter(({ step, keep }) => step || keep)
      .map(({ step, keep }) => `${step}=${keep}`)
      .join(",");
    setRules({ every, tiers: next, bookmarks });
    setPolicy(text);
    onChange?.(text);
  }

  function remove(tier: Rule) {
    update(tiers.filter((other) => other !== tier));
    add.current?.focus();
    add.current?.dispatchEvent(new Event("input", { bubbles: true })); // A dialog discards its preview, as after typing.
  }

  const bind = (rule: Rule, key: keyof Rule): Props => ({
    initial: rule[key],
    onChange(value) {
      rule[key] = value;
      update(tiers);
    },
  });
  return (
    <div class="stack retention">
      <input type="hidden" name="policy" value={policy} />
      <SpanField label="Keep every write for" {...bind(every, "keep")} />
      {tiers.map((tier, i) => (
        <fieldset key={tier} aria-label={`Interval ${i + 1}`}>
          <SpanField label="Keep one point every" {...bind(tier, "step")} />
          <SpanField label="for" {...bind(tier, "keep")} />
          <button type="button" onClick={() => remove(tier)}>
            Remove
          </button>
        </fieldset>
      ))}
      <div>
        <button type="button" ref={add} onClick={() => update([...tiers, { step: "", keep: "" }])}>
          Add interval
        </button>
      </div>
      <SpanField
        label="Keep bookmarks for"
        help={!bookmarks.keep && "The default is 60 days."}
        {...bind(bookmarks, "keep")}
      />
    </div>
  );
}
