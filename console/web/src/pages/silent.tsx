// The banner for protected hosts that have gone silent: the first thing to see when a primary is lost.
import { api } from "../api";
import { millis } from "../clock";
import { silentHosts } from "../contact";
import { list, plural } from "../format";
import type { Group } from "../gen/admin/v1/admin_pb";
import { allows } from "../group";
import { changed } from "../live";
import { useLoad } from "../load";
import { href } from "../router";
import { GroupState } from "../states";
import { Ago, Time } from "../ui/time";

/** How many plans, and how many groups outside of them, get a button of their own. */
const few = 3;

/** With a host, the banner is about that one only. */
export function SilentHosts({ host }: { host?: string }) {
  const silent = [...silentHosts.value].filter(([name]) => !host || name === host);
  if (!silent.length) return null;
  return <Banner hosts={silent.map(([name]) => name)} groups={silent.flatMap(([, groups]) => groups)} />;
}

function Banner({ hosts, groups }: { hosts: string[]; groups: Group[] }) {
  const stored = useLoad((o) => api.listPlans({}, o), [], [changed.plans.value]).value?.plans ?? [];
  const names = (of: Group[]) => of.map(({ id }) => id).toSorted();
  const movable = names(
    groups.filter((group) => group.state !== GroupState.unprotected && allows(group, "UnplannedFailover")),
  );
  const plans = stored
    .map((plan) => ({ name: plan.name, groups: plan.groups.filter((name) => movable.includes(name)) }))
    .filter((plan) => plan.groups.length)
    .toSorted((a, b) => b.groups.length - a.groups.length)
    .slice(0, few);
  const others = movable.filter((name) => !plans.some((plan) => plan.groups.includes(name)));
  const [last] = groups.flatMap(({ link }) => link?.lastContact ?? []).toSorted((a, b) => millis(b) - millis(a));
  const one = hosts.length === 1;
  return (
    <section class="notice bad stack banner" aria-label="Unreachable hosts">
      <h2>
        <strong role="alert">
          No contact with {one ? "host" : "hosts"} {list(hosts)}
        </strong>
      </h2>
      <p>
        {last && (
          <>
            Last contact <Ago at={last} />, at <Time at={last} />.{" "}
          </>
        )}
        Nothing is replicated for {plural(groups.length, "group")}: {list(names(groups))}.
      </p>
      <p>
        If only the network is down, replication catches up automatically. If {one ? "the host is" : "the hosts are"}{" "}
        lost, fail over. The next page shows what would be lost.
      </p>
      <div class="row">
        {plans.map(({ name }, i) => (
          <a key={name} class={i ? "button" : "button primary"} href={href(["plans", name], { kind: "unplanned" })}>
            Fail over with plan {name}
          </a>
        ))}
        {others.slice(0, few).map((name) => (
          <a key={name} class="button" href={href(["groups", name, "failover"], { kind: "unplanned" })}>
            Fail over {name}
          </a>
        ))}
        {others.length > few && <span>and {others.length - few} more: use their rows in the overview</span>}
      </div>
    </section>
  );
}
