// The secondary site itself.
import { site } from "../../live";
import { Heading } from "../../ui/layout";
import { Reasons, State } from "../../ui/state";
import { Ago } from "../../ui/time";
import { Certificates, Hosts } from "./hosts";
import { Links } from "./links";
import { Nodes } from "./nodes";
import { Policies } from "./policies";
import { Relays } from "./relays";

export function Site() {
  const { node, cluster = [], relays = [] } = site.value ?? {};
  return (
    <>
      <Heading title="Site">
        <State of={node?.health?.level} />
        <p>
          As {node?.name} sees it · started <Ago at={node?.started} /> · Redoubt {node?.version}
        </p>
      </Heading>
      <Reasons of={node?.health?.reasons} />
      <Nodes nodes={cluster.filter(({ state }) => state !== "removed")} />
      <Relays relays={relays} />
      <Hosts />
      <div class="columns">
        <Links />
        <Certificates certificates={node?.certificates ?? []} />
      </div>
      <Policies />
    </>
  );
}
