// What the site's safeguards mean for a deletion.
import { api } from "../api";
import { seconds, setting } from "../format";
import { useLoad } from "../load";

/** Says in a dialog what a deletion will wait for. It shows nothing if the site deletes at once. */
export function DeletionWaits({ what }: { what: string }) {
  const { delay, approvers = [] } = useLoad((o) => api.getSafeguards({}, o), []).value ?? {};
  const waits = [seconds(delay) > 0 && setting(seconds(delay)), approvers.length > 0 && "approval"].filter(Boolean);
  if (!waits.length) return null;
  return (
    <p>
      {what} waits for {waits.join(" and for ")}. Until then, you can cancel it on the Requests page.
    </p>
  );
}
