// The tokens with which hosts and nodes join. console/tokens.go decides which ones a browser may create.
import { api } from "../../api";
import { millis, now } from "../../clock";
import { count, labels, parseLabels, roleName, who } from "../../format";
import type { CreateTokenResponse, Token } from "../../gen/admin/v1/enrol_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { type Args, flags, pairs } from "../../quote";
import { session } from "../../session";
import { Action } from "../../ui/action";
import { Command } from "../../ui/command";
import { LabelsField, Option, text } from "../../ui/field";
import { Table } from "../../ui/layout";
import { Hint } from "../../ui/notice";
import { Ago } from "../../ui/time";

/** A new token, and the flags of the command that joins with it. */
export interface Joining {
  token: CreateTokenResponse;
  what: "host" | "node";
  options?: Args;
}

interface AddProps {
  onCreated: (joining: Joining) => void;
}

/** Explains why nothing can join this site with a token, if that is so. */
function useObstacle(what: Joining["what"]) {
  const hosts = useLoad((o) => api.listHosts({}, o), [], [changed.hosts.value]).value;
  if (session.value?.person?.demo)
    return (
      <p>
        The demo runs only on this computer, so no other {what} can join it. On a real site, this dialog gives you a
        command to run on the new {what}, which you then approve here.
      </p>
    );
  if (!hosts || hosts.authority?.key) return undefined;
  const next = what === "node" ? "Then run `redoubt node add` on an existing node." : "";
  return (
    <>
      <p>This site's certificates are issued manually, so a {what} cannot join it with a token.</p>
      <Hint
        text={`Issue a certificate with \`redoubt ca issue --role ${what === "node" ? "target" : "source"}\` where your certificate authority is, and install it on the ${what}. ${next}`}
      />
      <Hint text="To use tokens from now on, give the site a certificate authority of its own with `redoubt ca delegate` and `redoubt site rotate --authority FILE`. The manual's guide to certificates has the steps of both." />
    </>
  );
}

export function AddHost({ onCreated }: AddProps) {
  const labelsOf = (fields: FormData) => parseLabels(text(fields, "labels"));
  async function create(fields: FormData) {
    const token = await api.createToken({ role: "source", labels: labelsOf(fields) });
    const options = flags({ "allow-remote-protect": fields.has("allow"), "allow-remote-server": fields.has("server") });
    onCreated({ token, what: "host", options });
  }
  return (
    <Action
      label="Add host"
      form="add-host"
      submit="Create token"
      obstacle={useObstacle("host")}
      run={create}
      command={(fields) => ["token", "create", ...flags({ role: "source", label: pairs(labelsOf(fields)) })]}
      commandNote="To let the site protect the host's disks and VMs, add --allow-remote-protect to the command that it prints."
    >
      <p>
        You get a command to run on the host whose disks you want to protect. Its token works once, within a day. The
        host then waits for your approval.
      </p>
      <LabelsField />
      <Option name="allow" on>
        Let the site protect this host's disks and VMs
        <small>
          The site's operators can then protect them in the console, and so read them. Otherwise only root on the host
          chooses what is protected.
        </small>
      </Option>
      <Option name="server">
        Let the site protect the whole server
        <small>The site's operators can then read all of its disks, including the system disk.</small>
      </Option>
    </Action>
  );
}

export function AddNode({ onCreated }: AddProps) {
  const command = ["token", "create", "--role", "target"];
  const needsRoot = !session.value?.person?.onNode && (
    <>
      <p>
        A node gets the site's keys, so only root on an existing node can create its token. Run this command there, and
        the command that it prints on the new node. Then approve the node on the site's page.
      </p>
      <Command of={command} />
      <Hint text="A console that you start on a node with `sudo redoubt console` can create the token itself." />
    </>
  );
  return (
    <Action
      label="Add node"
      form="add-node"
      submit="Create token"
      obstacle={useObstacle("node") ?? needsRoot}
      run={async () => onCreated({ token: await api.createToken({ role: "target" }), what: "node" })}
      command={() => command}
    >
      <p>
        You get a command to run on the new node. Its token works once, within a day. The node then waits for your
        approval, after which it gets the site's keys and a share of the data.
      </p>
    </Action>
  );
}

export function JoinCommand({ of: { token, what, options = [] }, onClose }: { of: Joining; onClose: () => void }) {
  return (
    <div class="notice info stack" role="status">
      <p>
        <strong>Install Redoubt on the {what}, and run this command there.</strong> It is shown only once, and expires{" "}
        <Ago at={token.expires} />.
      </p>
      <Command of={["join", ...options, token.token]}>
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
        Role: ({ role, name }) => `${roleName(role)} ${name}`,
        "Uses left": ({ uses, used }) => count(uses - used),
        Expires: ({ expires }) => <Ago at={expires} />,
        "Created by": ({ by }) => who(by),
      }}
      actions={({ id }) => (
        <Action
          label="Delete token"
          run={() => api.deleteToken({ id }).then(() => onDeleted(id))}
          command={() => ["token", "remove", id]}
        >
          <p>No one can join with the token {id} any more. Hosts that have joined with it are not affected.</p>
        </Action>
      )}
    />
  );
}
