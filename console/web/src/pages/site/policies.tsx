// Site policies, and where they are not in force.
import { api } from "../../api";
import { prepare } from "../../call";
import { count, labels, plural } from "../../format";
import type { PolicySetting } from "../../gen/admin/v1/policy_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { operands } from "../../quote";
import { href } from "../../router";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Card, Table } from "../../ui/layout";
import { Answer } from "../../ui/notice";
import { State } from "../../ui/state";
import { settingName, settingText } from "../policy/settings";

const named = 10;
const some = (groups: string[]) =>
  groups.slice(0, named).join(", ") + (groups.length > named ? ` and ${count(groups.length - named)} more` : "");

export function Policies() {
  const answer = useLoad((o) => api.listPolicies({}, o), [], [changed.policies.value, every(10)]);
  return (
    <Card
      title="Policies"
      actions={
        may("operate") && (
          <a class="button" href="#/policies">
            New policy
          </a>
        )
      }
    >
      <Answer of={answer}>
        {({ policies, exceptions }) => (
          <>
            <Table
              rows={policies}
              id={(policy) => policy.name}
              empty="There are no policies yet. A policy applies settings to every group that matches its labels."
              columns={{
                Policy: (policy) => (
                  <>
                    <a class="name" href={href(["policies", policy.name])}>
                      {policy.name}
                    </a>
                    <small>{policy.description}</small>
                  </>
                ),
                Priority: (policy) => policy.priority,
                Hosts: (policy) => labels(policy.hostLabels) || "All",
                Groups: (policy) => labels(policy.groupLabels) || "All",
                "Applied to": (policy) => (
                  <>
                    {`${count(policy.applied)} of ${plural(policy.groups, "group")}`}
                    <small>{some(policy.matched)}</small>
                    {policy.overridden.length > 0 && <small>Overridden in {some(policy.overridden)}</small>}
                  </>
                ),
                Version: (policy) => String(policy.version),
              }}
            />
            <Exceptions settings={exceptions} />
          </>
        )}
      </Answer>
    </Card>
  );
}

function Exceptions({ settings }: { settings: PolicySetting[] }) {
  return (
    <Table
      rows={settings}
      limit={10}
      id={({ group, key }) => `${group} ${key}`}
      columns={{
        "Not applied to": ({ group }) => group,
        Setting: ({ key, policy }) => (
          <>
            {settingName(key)}
            <small>{policy}</small>
          </>
        ),
        "Policy value": ({ key, wanted }) => (wanted ? settingText(key, wanted) : "The default"),
        Reason: ({ state, note }) => (
          <>
            <State of={state} />
            <small>{note}</small>
          </>
        ),
        Action: ({ state, group }) =>
          state === "held" && (
            <Action
              label="Accept"
              title={`Accept the weaker protection of ${group}`}
              kind="danger"
              name={group}
              call={() => prepare("acceptPolicy", { groups: [group] })}
              command={() => ["policy", "accept", ...operands(group)]}
            >
              <p>The group gets all the values that are held back for it.</p>
            </Action>
          ),
      }}
    />
  );
}
