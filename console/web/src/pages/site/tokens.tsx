// The tokens with which hosts join. console/tokens.go decides which ones a browser may create.
import { api } from "../../api";
import { millis, now } from "../../clock";
import { count, labels, parseLabels, sentence, who } from "../../format";
import type { CreateTokenResponse, Token } from "../../gen/admin/v1/enrol_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { Action } from "../../ui/action";
import { Command } from "../../ui/command";
import { LabelsField, text } from "../../ui/field";
import { Table } from "../../ui/layout";
import { Ago } from "../../ui/time";

export function AddHost({ onCreated }: { onCreated: (token: CreateTokenResponse) => void }) {
  const create = (fields: FormData) => api.createToken({ role: "source", labels: parseLabels(text(fields, "labels")) });
  return (
    <Action label="Add host" form="add-host" submit="Create token" run={(fields) => create(fields).then(onCreated)}>
      <p>
        You get a command to run on the host whose disks you want to protect. Its token works once, within a day. The
        host then waits for your approval on this page.
      </p>
      <LabelsField />
    </Action>
  );
}

export function JoinCommand({ token, onClose }: { token: CreateTokenResponse; onClose: () => void }) {
  return (
    <div class="notice info stack" role="status">
      <p>
        <strong>Install Redoubt on the host, and run this command there.</strong> It is shown only once, and expires{" "}
        <Ago at={token.expires} />.
      </p>
      <Command of={["join", token.token]}>
        <button type="button" onClick={onClose}>
          Hide
        </button>
      </Command>
    </div>
  );
}

const usable = ({ used, uses, expires }: Token) => used < uses && !!expires && millis(expires) > now();

/** The tokens that can still be used. If the site cannot list them, the list of hosts shows the reason. */
export function Tokens({ onDeleted }: { onDeleted: (id: string) => void }) {
  const answer = useLoad((o) => api.listTokens({}, o), [], [changed.hosts.value, every(60)]);
  return (
    <Table
      rows={answer.value?.tokens.filter(usable) ?? []}
      limit={5}
      id={({ id }) => id}
      columns={{
        "Open token": (token) => (
          <>
            <code>{token.id}</code>
            <small>{labels(token.labels)}</small>
          </>
        ),
        Role: ({ role, name }) => `${sentence(role)} ${name}`,
        "Uses left": ({ uses, used }) => count(uses - used),
        Expires: ({ expires }) => <Ago at={expires} />,
        "Created by": ({ by }) => who(by),
      }}
      actions={({ id }) => (
        <Action label="Delete token" run={() => api.deleteToken({ id }).then(() => onDeleted(id))}>
          <p>No one can join with the token {id} any more. Hosts that have joined with it are not affected.</p>
        </Action>
      )}
    />
  );
}
