// The checks that precede a failover or a failback.
import { plural } from "../format";
import { CheckResult } from "../states";
import { Hint, Notice } from "./notice";

export interface Check {
  name: string;
  result: string;
  text: string;
  hint: string;
  /** In a plan: the group that the check is about. */
  group?: string;
}

// A text often begins with the name of a host, so it gets no capital letter.
const words = ({ group, text }: Check) => (group ? `${group}: ${text}` : text);

/** How many warnings are shown until the reader asks for all. A plan can have one for each group. */
const few = 8;

/** Failures come first, then warnings. Checks that passed are folded away, except for the addresses. */
export function Checks({ of }: { of: Check[] }) {
  const having = (result: string) => of.filter((check) => check.result === result);
  const addresses = having(CheckResult.ok).filter(({ name }) => name === "addresses");
  const passed = having(CheckResult.ok).filter((check) => !addresses.includes(check));
  const problem = (check: Check, i: number) => (
    <Notice key={i} tone={check.result === CheckResult.failed ? "bad" : "warn"}>
      <strong>{check.result === CheckResult.failed ? "Check failed:" : "Warning:"}</strong> {words(check)}
      <Hint text={check.hint} />
    </Notice>
  );
  const warnings = having(CheckResult.warning);
  return (
    <>
      {[...having(CheckResult.failed), ...warnings.slice(0, few)].map(problem)}
      {warnings.length > few && (
        <details>
          <summary>{plural(warnings.length - few, "more warning")}</summary>
          <div class="stack">{warnings.slice(few).map(problem)}</div>
        </details>
      )}
      {addresses.map((check, i) => (
        <p key={i}>
          <strong>Addresses:</strong> {words(check)}
        </p>
      ))}
      {passed.length > 0 && (
        <details>
          <summary>{plural(passed.length, "check")} passed</summary>
          <ul>
            {passed.map((check, i) => (
              <li key={i}>{words(check)}</li>
            ))}
          </ul>
        </details>
      )}
    </>
  );
}
