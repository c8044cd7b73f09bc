// The secondary site itself.
import { silentHosts } from "../../contact";
import { site } from "../../live";
import { Health, NodeState } from "../../states";
import { Heading } from "../../ui/layout";
import { Reasons, State } from "../../ui/state";
import { Ago } from "../../ui/time";
import { SilentHosts } from "../silent";
import { Archive } from "./archive";
import { Encryption } from "./encryption";
import { Certificates, Hosts } from "./hosts";
import { Links } from "./links";
import { Nodes } from "./nodes";
import { Policies } from "./policies";
import { Relays } from "./relays";

export function Site() {
  const { node, cluster = [], relays = [] } = site.value ?? {};
  const levels = [node, ...[...silentHosts.value.values()].flat()].map((each) => each?.health?.level);
  const level = [Health.critical, Health.warning, Health.normal].find((each) => levels.includes(each));
  return (
    <>
      <Heading title="Site">
        <State of={level} />
        <p>
          Reported by {node?.name} · started <Ago at={node?.started} /> · Redoubt {node?.version}
        </p>
      </Heading>
      <SilentHosts />
      <Reasons of={node?.health?.reasons} />
      <Nodes nodes={cluster.filter(({ state }) => state !== NodeState.removed)} />
      <Relays relays={relays} />
      <Hosts />
      <div class="columns">
        <Links />
        <Certificates certificates={node?.certificates ?? []} />
      </div>
      <Policies />
      <Archive />
      <Encryption />
    </>
  );
}
