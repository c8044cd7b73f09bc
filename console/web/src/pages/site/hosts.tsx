// Who belongs to the site, who wants to, and until when their certificates hold.
import { api } from "../../api";
import { silentHosts } from "../../contact";
import { count, labels, sentence } from "../../format";
import type { Certificate } from "../../gen/admin/v1/admin_pb";
import type { Host } from "../../gen/admin/v1/enrol_pb";
import { changed } from "../../live";
import { useLoad } from "../../load";
import { HostState } from "../../states";
import { Action } from "../../ui/action";
import { Card, Facts, Table } from "../../ui/layout";
import { Answer, Badge, Notice } from "../../ui/notice";
import { State } from "../../ui/state";
import { Ago } from "../../ui/time";

const waits = (host: Host) => host.state === HostState.pending;
const holder = (host: Host) => `${host.role}/${host.name}`;

export function Hosts() {
  const answer = useLoad((o) => api.listHosts({}, o), [], [changed.hosts.value]);
  const authority = answer.value?.authority;
  return (
    <Card title="Hosts">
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
                  <strong>{host.alias || host.name}</strong>
                  <small>{labels(host.labels)}</small>
                </>
              ),
              Role: (host) => sentence(host.role),
              Groups: (host) => host.groups.length > 0 && count(host.groups.length),
              "Certificate expires": (host) =>
                host.expires ? <Ago at={host.expires} /> : !host.key && <span class="muted">Issued manually</span>,
              State: (host) => (waits(host) ? <Approval host={host} /> : <Standing host={host} />),
            }}
          />
        )}
      </Answer>
    </Card>
  );
}

function Standing({ host }: { host: Host }) {
  const silent = host.role === "source" && host.state === HostState.approved && silentHosts.value.has(host.name);
  return silent ? <Badge tone="bad">No contact</Badge> : <State of={host.state} />;
}

function Approval({ host }: { host: Host }) {
  const name = holder(host);
  return (
    <div class="row">
      <State of="waiting" />
      <Action label="Approve" title={`Approve ${host.name}`} kind="primary" run={() => api.approveHost({ name })}>
        <p>
          The host gets a certificate with the role {host.role}. Check that the key matches the one that{" "}
          <code>redoubt join</code> printed on the host.
        </p>
        <Facts
          of={{
            Key: <code>{host.key}</code>,
            "Joined from": host.joinedFrom,
            "Requested addresses": host.addresses.join(", "),
          }}
        />
      </Action>
      <Action label="Deny" title={`Deny ${host.name}`} run={() => api.denyHost({ name })}>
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
