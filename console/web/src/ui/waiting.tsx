// The pending requests that will change what a page shows.
import { api } from "../api";
import { changed, every } from "../live";
import { useLoad } from "../load";
import { Notice } from "./notice";
import { Time } from "./time";

/** Lists the pending requests to call one of the methods. A page reloads it by changing `after`. */
export function Waiting({ methods, after }: { methods: string[]; after?: unknown }) {
  const answer = useLoad((o) => api.listRequests({}, o), [], [after, changed.policies.value, every(10)]);
  return (
    <>
      {answer.value?.requests
        .filter(({ method }) => methods.includes(method))
        .map(({ id, by, summary, due }) => (
          <Notice key={id} tone="warn">
            <strong>Waiting:</strong> {by} has asked to {summary}. This waits{" "}
            {due ? (
              <>
                until <Time at={due} />
              </>
            ) : (
              "for approval"
            )}
            . You can cancel it on the <a href="#/requests">Requests page</a>.
          </Notice>
        ))}
    </>
  );
}
