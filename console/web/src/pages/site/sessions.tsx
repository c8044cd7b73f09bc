// Who is signed in to the consoles of the site's nodes, and the links that have not been used yet.
import { api } from "../../api";
import { roleName, who } from "../../format";
import type { ConsoleSession } from "../../gen/admin/v1/signin_pb";
import { every } from "../../live";
import { useLoad } from "../../load";
import { Action } from "../../ui/action";
import { Option } from "../../ui/field";
import { Card, Table } from "../../ui/layout";
import { Answer } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Ago } from "../../ui/time";

export function Sessions() {
  const answer = useLoad((o) => api.listHosts({ sessions: true }, o), [], [every(30)]);
  return (
    <Card title="Sessions">
      <Answer of={answer}>
        {({ sessions, sessionsListed, warnings }) => (
          <>
            <Warnings of={warnings} />
            <Table
              rows={sessions}
              id={({ node, id }) => node + id}
              empty={sessionsListed ? "No one is signed in to a node's console." : "This node is too old to list them."}
              columns={{
                Person: ({ name, role }) => (
                  <>
                    <bdi>{name}</bdi>
                    <small>{roleName(role)}</small>
                  </>
                ),
                Node: ({ node }) => node,
                From: ({ link, address }) => (link ? "Unused link" : address),
                "Admitted by": ({ by }) => who(by),
                Expires: ({ expires }) => <Ago at={expires} />,
              }}
              actions={(session) => <End session={session} />}
            />
          </>
        )}
      </Answer>
    </Card>
  );
}

function End({ session: { id, name, role, link } }: { session: ConsoleSession }) {
  const person = `${role}/${name}`;
  const chosen = (fields: FormData) => (fields.has("all") ? "" : id);
  return (
    <Action
      label={link ? "Cancel link" : "End session"}
      local
      run={(fields) => api.signOutOfConsole({ name: person, session: chosen(fields) })}
      command={(fields) => ["console", "sign-out", person, ...(chosen(fields) ? ["--session", id] : [])]}
    >
      <p>
        <bdi>{name}</bdi> can still sign in with a new link, or through the identity provider. To prevent that, use{" "}
        <code>redoubt host revoke</code>.
      </p>
      <Option name="all">Also end this person's other sessions and links in this role</Option>
    </Action>
  );
}
