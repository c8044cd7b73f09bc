// Site policies, and where they are not in force.
import { api } from "../../api";
import { count, labels, plural } from "../../format";
import type { PolicySetting, SitePolicy } from "../../gen/admin/v1/policy_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { Action } from "../../ui/action";
import { Card, Table } from "../../ui/layout";
import { Answer } from "../../ui/notice";
import { State } from "../../ui/state";

export function Policies() {
  const answer = useLoad((o) => api.listPolicies({}, o), [], [changed.policies.value, every(10)]);
  return (
    <Card title="Policies">
      <Answer of={answer}>
        {({ policies, exceptions }) => (
          <>
            <Table
              rows={policies}
              id={(policy) => policy.name}
              empty={
                <>
                  There is no policy. <code>redoubt policy put</code> stores one.
                </>
              }
              columns={{
                Policy: (policy) => (
                  <>
                    <strong>{policy.name}</strong>
                    <small>{policy.description}</small>
                  </>
                ),
                Priority: (policy) => policy.priority,
                Hosts: (policy) => labels(policy.hostLabels) || "All",
                Groups: (policy) => labels(policy.groupLabels) || "All",
                "In force": (policy) => `${count(policy.applied)} of ${plural(policy.groups, "group")}`,
                Text: (policy) => <PolicyText policy={policy} />,
              }}
            />
            <Exceptions settings={exceptions} />
          </>
        )}
      </Answer>
    </Card>
  );
}

function PolicyText({ policy: { name, version } }: { policy: SitePolicy }) {
  const answer = useLoad((o) => api.getPolicy({ name, version }, o), [name, version]);
  return (
    <details>
      <summary>Version {String(version)}</summary>
      <Answer of={answer}>{({ text }) => <pre>{new TextDecoder().decode(text)}</pre>}</Answer>
    </details>
  );
}

function Exceptions({ settings }: { settings: PolicySetting[] }) {
  return (
    <Table
      rows={settings}
      limit={10}
      id={({ group, key }) => `${group} ${key}`}
      columns={{
        "Not in force for": ({ group }) => group,
        Setting: ({ key, policy }) => (
          <>
            {key}
            <small>{policy}</small>
          </>
        ),
        Wanted: ({ wanted }) => wanted || "The default",
        Why: ({ state, note }) => (
          <>
            <State of={state} />
            <small>{note}</small>
          </>
        ),
        Action: ({ state, group, wanted }) =>
          state === "held" && (
            <Action
              label="Accept"
              title={`Shorten the retention of ${group}`}
              kind="danger"
              name={group}
              run={() => api.acceptPolicy({ groups: [group] })}
            >
              <p>Recovery points that {wanted || "the default"} does not keep are deleted for good.</p>
            </Action>
          ),
      }}
    />
  );
}
