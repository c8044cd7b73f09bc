// Who belongs to the site, who wants to, and until when their certificates hold.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { prepare } from "../../call";
import { silentHosts } from "../../contact";
import { count, labels, list, parseLabels, plural, roleName, sentence } from "../../format";
import type { Certificate } from "../../gen/admin/v1/admin_pb";
import type { Host } from "../../gen/admin/v1/enrol_pb";
import { changed } from "../../live";
import { useLoad } from "../../load";
import { operands, pairs } from "../../quote";
import { may } from "../../session";
import { HostState } from "../../states";
import { Action } from "../../ui/action";
import { LabelsField, text } from "../../ui/field";
import { Card, Facts, Table } from "../../ui/layout";
import { Answer, Badge, Notice } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Previewed } from "../../ui/previewed";
import { State } from "../../ui/state";
import { Ago } from "../../ui/time";
import { ProtectDisk } from "../disks/protect";
import { Changes, shortens } from "../policy/changes";
import { AddHost, JoinCommand, type Joining, Tokens } from "./tokens";

export const waits = (host: Host) => host.state === HostState.pending;
const shutOut = (host: Host) => host.state === HostState.denied || host.state === HostState.revoked;
const shown = (host: Host) => host.alias || host.name;
const holder = (host: Host) => `${host.role}/${host.name}`;

export function Hosts() {
  const answer = useLoad((o) => api.listHosts({}, o), [], [changed.hosts.value]);
  const authority = answer.value?.authority;
  const [joining, setJoining] = useState<Joining>();
  const [warnings, setWarnings] = useState<string[]>([]);
  return (
    <Card
      title="Hosts"
      actions={
        may("operate") && (
          <>
            <ProtectDisk />
            <AddHost onCreated={setJoining} />
          </>
        )
      }
    >
      {joining && <JoinCommand of={joining} onClose={() => setJoining(undefined)} />}
      <Warnings of={warnings} />
      {!!authority?.rotationStep && (
        <Notice tone="info">
          The site's certificate authority is being replaced: step {authority.rotationStep} of 3
          {authority.waitsFor.length > 0 && ` is waiting for ${authority.waitsFor.join(", ")}`}.
        </Notice>
      )}
      <Answer of={answer}>
        {({ hosts }) => (
          <Table
            rows={hosts.toSorted((a, b) => Number(waits(b)) - Number(waits(a)))}
            limit={20}
            id={(host) => holder(host) + host.key}
            empty="No host has joined with a token."
            columns={{
              Host: (host) => (
                <>
                  <strong>{shown(host)}</strong>
                  <small>{labels(host.labels)}</small>
                </>
              ),
              Role: (host) => roleName(host.role),
              Groups: (host) => host.groups.length > 0 && count(host.groups.length),
              "Certificate expires": (host) =>
                host.expires ? <Ago at={host.expires} /> : !host.key && <span class="muted">Issued manually</span>,
              State: (host) => (waits(host) ? <Approval host={host} /> : <Standing host={host} />),
            }}
            actions={(host) => (
              <>
                {host.role === "source" && !shutOut(host) && <Labels host={host} />}
                {host.state === HostState.approved && host.role !== "target" && (
                  <Revoke host={host} onDone={setWarnings} />
                )}
                {shutOut(host) && !host.groups.length && <Remove host={host} />}
              </>
            )}
          />
        )}
      </Answer>
      <Tokens onDeleted={(id) => id === joining?.token.id && setJoining(undefined)} />
    </Card>
  );
}

function Labels({ host }: { host: Host }) {
  function edits(fields: FormData) {
    const set = parseLabels(text(fields, "labels"));
    return { set, remove: Object.keys(host.labels).filter((key) => !Object.hasOwn(set, key)) };
  }
  const request = (fields: FormData) => ({ name: host.name, ...edits(fields) });
  function command(fields: FormData) {
    const { set, remove } = edits(fields);
    return ["host", "label", ...operands(host.name, ...pairs(set), ...remove.map((key) => `${key}-`))];
  }
  return (
    <Previewed
      label="Edit labels"
      submit="Save labels"
      title={`Labels of ${shown(host)}`}
      preview={async (fields) => (await api.labelHost({ ...request(fields), dryRun: true })).changes}
      show={(changes) => <Changes of={changes} />}
      name={(changes) => (shortens(changes) ? shown(host) : undefined)}
      call={(fields, changes) => prepare("labelHost", { ...request(fields), shorten: shortens(changes) })}
      command={command}
      commandNote="If the labels shorten a retention, it also needs --shorten."
    >
      <LabelsField initial={host.labels} />
    </Previewed>
  );
}

function Revoke({ host, onDone }: { host: Host; onDone: (warnings: string[]) => void }) {
  return (
    <Action
      label="Revoke"
      title={`Revoke ${shown(host)}`}
      name={shown(host)}
      run={async () => onDone((await api.revokeHost({ name: holder(host) })).warnings)}
      command={() => ["host", "revoke", holder(host)]}
    >
      <p>
        The site refuses all certificates of {holder(host)} from now on. You cannot undo this: it has to join again with
        a new key.
      </p>
      {host.groups.length > 0 && (
        <Notice tone="bad">
          <strong>Replication of {plural(host.groups.length, "group")} stops:</strong> {list(host.groups)}. A disaster
          would lose all later writes. Existing recovery points are kept.
        </Notice>
      )}
    </Action>
  );
}

function Remove({ host }: { host: Host }) {
  return (
    <Action
      label="Remove"
      title={`Remove ${shown(host)}`}
      run={() => api.removeHost({ name: holder(host) })}
      command={() => ["host", "remove", holder(host)]}
    >
      <p>The site forgets this host and its labels, and another host can take its name.</p>
    </Action>
  );
}

function Standing({ host }: { host: Host }) {
  const silent = host.role === "source" && host.state === HostState.approved && silentHosts.value.has(host.name);
  return silent ? <Badge tone="bad">No contact</Badge> : <State of={host.state} />;
}

export function Approval({ host }: { host: Host }) {
  const name = holder(host);
  if (!may("operate")) return <State of="waiting" />;
  return (
    <div class="row">
      <State of="waiting" />
      <Action
        label="Approve"
        title={`Approve ${host.name}`}
        kind="primary"
        run={() => api.approveHost({ name })}
        command={() => ["host", "approve", name]}
      >
        <p>
          {host.name} gets a certificate with the role “{roleName(host.role)}”.
          {host.role === "target" && " A node gets the site's keys, and can read all disks."} Check that the key matches
          the one that <code>redoubt join</code> printed there.
        </p>
        <Facts
          of={{
            Key: <code>{host.key}</code>,
            "Joined from": host.joinedFrom,
            "Requested addresses": host.addresses.join(", "),
          }}
        />
      </Action>
      <Action
        label="Deny"
        title={`Deny ${host.name}`}
        run={() => api.denyHost({ name })}
        command={() => ["host", "deny", name]}
      >
        <p>The host does not get a certificate.</p>
      </Action>
    </div>
  );
}

export function Certificates({ certificates }: { certificates: Certificate[] }) {
  const end = (certificate: Certificate) => Number(certificate.expires?.seconds ?? 0);
  return (
    <Card title="Certificates">
      <Table
        rows={certificates.toSorted((a, b) => end(a) - end(b))}
        limit={10}
        id={(c) => `${c.kind} ${c.holder} ${end(c)}`}
        columns={{ Holder: (c) => c.holder, Kind: (c) => sentence(c.kind), Expires: (c) => <Ago at={c.expires} /> }}
      />
    </Card>
  );
}
