// What the site finds when it checks a failover or a failback without starting it.
import type { MessageInitShape } from "@bufbuild/protobuf";
import { api, explain } from "../../api";
import { sentence } from "../../format";
import type { CheckFailoverRequestSchema, CheckFailoverResponse, Group } from "../../gen/admin/v1/admin_pb";
import { every, noMajority } from "../../live";
import { type Loaded, useLoad } from "../../load";
import { pointSpec } from "../../point";
import { CheckResult } from "../../states";
import { Checks } from "../../ui/checks";
import { Loading, Notice } from "../../ui/notice";

type Request = Pick<
  MessageInitShape<typeof CheckFailoverRequestSchema>,
  "kind" | "node" | "noMachine" | "allSteps" | "createVm"
>;

/** Keeps the checks up to date. Without a request nothing is checked. */
export function usePreflight(group: Group, request?: Request, point = "latest"): Loaded<CheckFailoverResponse | null> {
  return useLoad(
    async (o) => (request ? api.checkFailover({ ...request, group: group.id, point: pointSpec(point) }, o) : null),
    [group.id, JSON.stringify(request), point],
    [group.state, group.link?.connected, group.reverse?.inSync, noMajority.value, every(5)],
  );
}

/** Leaves out the warnings that the page has shown already, and those that are consequences. */
export function Preflight({ of, shown = [] }: { of: Loaded<CheckFailoverResponse | null>; shown?: string[] }) {
  if (of.error)
    return (
      <Notice tone="warn">
        <strong>The checks could not be run:</strong> {explain(of.error).message}
      </Notice>
    );
  if (of.value === undefined) return <Loading what="Checking…" />;
  if (!of.value) return null;
  const told = [...shown, ...of.value.consequences.map(({ text }) => text)];
  const estimate = of.value.checks.find(({ name, result }) => name === "downtime" && result === CheckResult.ok);
  return (
    <>
      {estimate && <p>{sentence(estimate.text)}</p>}
      <Checks of={of.value.checks.filter((check) => check !== estimate && !told.includes(check.text))} />
    </>
  );
}
