// The secondary site itself.
import { silentHosts } from "../../contact";
import { site } from "../../live";
import { href } from "../../router";
import { Health, NodeState } from "../../states";
import { Heading, Tabs } from "../../ui/layout";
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
import { Sessions } from "./sessions";

const tabs = ["Nodes", "Hosts", "Policies", "Archive", "Security"] as const;

export function Site({ tab }: { tab?: string }) {
  const current = tabs.find((title) => title.toLowerCase() === tab) ?? "Nodes";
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
      <Tabs
        label="Site"
        current={current}
        links={Object.fromEntries(tabs.map((title) => [title, href(["site", title.toLowerCase()])]))}
      />
      {current === "Nodes" && <Nodes nodes={cluster.filter(({ state }) => state !== NodeState.removed)} />}
      {current === "Hosts" && (
        <>
          <Hosts />
          <Relays relays={relays} />
          <Links />
        </>
      )}
      {current === "Policies" && <Policies />}
      {current === "Archive" && <Archive />}
      {current === "Security" && (
        <>
          <Encryption />
          <Sessions />
          <Certificates certificates={node?.certificates ?? []} />
        </>
      )}
    </>
  );
}
