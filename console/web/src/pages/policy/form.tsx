// The settings of a policy, to edit and to read.
import { Definition } from "../../definition";
import { labels } from "../../format";
import { retentionText, spanText } from "../../retention";
import { Fields, List, Section, useForm } from "../../ui/form";
import { Facts } from "../../ui/layout";
import { check, general, sections, settings, settingText } from "./settings";

const disablesChecks = (doc: Definition) => doc.has(["checks"]) && !doc.items(["checks"]).length;
const noChecks = "This policy turns off the checks of lower-ranked policies.";

export function PolicyForm() {
  const { doc } = useForm();
  return (
    <>
      <Fields of={general} />
      <p class="muted">A setting that you leave empty comes from another policy, or has its default.</p>
      {Object.entries(sections).map(([title, of]) => (
        <Section key={title} title={title} of={of} />
      ))}
      <List title="Recovery checks" path={["checks"]} noun="Check" add={{ "Add check": { script: "" } }}>
        {(at) => <Fields of={check} at={at} />}
      </List>
      {disablesChecks(doc) && <p class="muted">{noChecks}</p>}
    </>
  );
}

function describe(doc: Definition, key: string): string {
  const path = key.split(".");
  if (key === "checks") {
    const checks = doc.items(path).map((_, i) => doc.entries([key, i]));
    return disablesChecks(doc)
      ? noChecks
      : checks.map(({ script, every = "1d" }) => `${script} every ${spanText(every)}`).join(", ");
  }
  if (settings[key]?.kind === "labels") return labels(doc.entries(path)) || "Any";
  if (settings[key]?.kind === "words" && doc.has(path)) return doc.words(path).join(", ") || "None";
  return doc.get(path) && settingText(key, doc.get(path));
}

export function Summary({ text }: { text: string }) {
  const doc = Definition.parse(text);
  const retention = doc?.get(["retention"]);
  const listed = Object.entries(settings).filter(([key]) => key !== "name" && key !== "retention");
  return (
    <>
      {retention && <p>{retentionText(retention)}</p>}
      {doc && <Facts of={Object.fromEntries(listed.map(([key, { label }]) => [label, describe(doc, key)]))} />}
      <details open={!doc}>
        <summary>YAML</summary>
        <pre>{text}</pre>
      </details>
    </>
  );
}
