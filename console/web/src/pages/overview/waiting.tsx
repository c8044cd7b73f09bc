// Runs, hosts and requests that wait for an operator.
import { api } from "../../api";
import { plural } from "../../format";
import { changed, requestsPending } from "../../live";
import { useLoad } from "../../load";
import { HostState, WorkState } from "../../states";
import { Notice } from "../../ui/notice";
import { runAddress, runState } from "../plans/run";

export function Waiting() {
  const plans = useLoad((o) => api.listPlans({}, o), [], [changed.plans.value]).value?.plans ?? [];
  const hosts = useLoad((o) => api.listHosts({}, o), [], [changed.hosts.value]).value?.hosts ?? [];
  const runs = plans.flatMap((plan) => plan.runs);
  const pending = hosts.filter((host) => host.state === HostState.pending).length;
  return (
    <>
      {runs
        .filter((run) => runState(run) === WorkState.waiting)
        .map((run) => (
          <Call
            key={run.id}
            text={`Run ${run.id} is waiting for confirmation`}
            label="Answer"
            address={runAddress(run)}
          />
        ))}
      {runs
        .filter((run) => run.state === WorkState.stopped)
        .map((run) => (
          <Call
            key={run.id}
            text={`Run ${run.id} has stopped after an error`}
            label="Resume or cancel"
            address={runAddress(run)}
          />
        ))}
      {requestsPending.value && (
        <Call text="Deletions or other changes are waiting" label="See the requests" address="#/requests" />
      )}
      {pending > 0 && (
        <Call text={`${plural(pending, "host")} waiting for approval`} label="Review" address="#/site/hosts" />
      )}
    </>
  );
}

function Call({ text, label, address }: { text: string; label: string; address: string }) {
  return (
    <Notice tone="info">
      <div class="heading">
        <strong>{text}</strong>
        <a class="button primary" href={address}>
          {label}
        </a>
      </div>
    </Notice>
  );
}
