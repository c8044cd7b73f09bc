// Checks that no event was changed or removed.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { count, list, sentence } from "../../format";
import type { VerifyEventsResponse } from "../../gen/admin/v1/events_pb";
import { useAction } from "../../load";
import { Field, text } from "../../ui/field";
import { Card } from "../../ui/layout";
import { Hint, Notice, Problem } from "../../ui/notice";

export function Integrity() {
  const [result, setResult] = useState<VerifyEventsResponse>();
  const { busy, error, run } = useAction();

  function verify(form: HTMLFormElement) {
    const anchors = text(new FormData(form), "anchor").split(/\s+/).filter(Boolean);
    setResult(undefined);
    void run(async () => setResult(await api.verifyEvents({ anchors })));
  }

  return (
    <Card title="Integrity">
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          if (!busy) verify(event.currentTarget);
        }}
      >
        <Field
          label="Anchor"
          name="anchor"
          placeholder="Optional"
          help="Each event carries the hash of the one before. An anchor from an earlier verification also proves that the log was not rewritten as a whole."
        />
        <div class="row">
          <button type="submit" aria-busy={busy} aria-disabled={busy}>
            Verify the log
          </button>
        </div>
      </form>
      <Problem error={error} />
      <div class="outcome stack" aria-live="polite">
        {result && <Result of={result} />}
      </div>
    </Card>
  );
}

function Result({ of: { firstSeq, lastSeq, nodes, anchor, problems, notes } }: { of: VerifyEventsResponse }) {
  return (
    <>
      {problems.length ? (
        <Notice tone="bad">
          <strong>The log is not intact.</strong>
          <ul>
            {problems.map((problem) => (
              <li key={problem}>{problem}</li>
            ))}
          </ul>
          <Hint text="Run `redoubt events verify` on a node for the next steps." />
        </Notice>
      ) : (
        <Notice tone="good">
          <strong>The log is intact.</strong>{" "}
          {lastSeq > 0n && (
            <>
              Events {count(firstSeq)} to {count(lastSeq)} were checked on {list(nodes)}. Keep this anchor outside the
              site: <code>{anchor}</code>
            </>
          )}
        </Notice>
      )}
      {notes.map((note) => (
        <Notice key={note} tone="plain">
          {sentence(note)}
        </Notice>
      ))}
    </>
  );
}
