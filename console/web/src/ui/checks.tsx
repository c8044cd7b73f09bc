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

/** The pages show these themselves, from the live status of the group. */
const aboutLoss = ["loss", "silent"];

/** Failures come first, then warnings. Checks that passed are folded away, except for the addresses. */
export function Checks({ of }: { of: Check[] }) {
  const having = (result: string) => of.filter((check) => check.result === result && !aboutLoss.includes(check.name));
  const addresses = having(CheckResult.ok).filter(({ name }) => name === "addresses");
  const passed = having(CheckResult.ok).filter((check) => !addresses.includes(check));
  return (
    <>
      {[...having(CheckResult.failed), ...having(CheckResult.warning)].map((check, i) => (
        <Notice key={i} tone={check.result === CheckResult.failed ? "bad" : "warn"}>
          <strong>{check.result === CheckResult.failed ? "Check failed:" : "Warning:"}</strong> {words(check)}
          <Hint text={check.hint} />
        </Notice>
      ))}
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
