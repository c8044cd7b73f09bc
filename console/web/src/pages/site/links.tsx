// What the hosts send, and the limits that they are under.
import { useEffect, useState } from "preact/hooks";
import { api } from "../../api";
import { bytes, labels, parseLabels, plural } from "../../format";
import type { LinkLimit } from "../../gen/admin/v1/link_pb";
import { atSecondary } from "../../group";
import { changed, every, groups, lost } from "../../live";
import { useLoad } from "../../load";
import { flags, operands, pairs } from "../../quote";
import { may } from "../../session";
import { Action } from "../../ui/action";
import { Field, NameField, text } from "../../ui/field";
import { Card, Progress, Table } from "../../ui/layout";
import { Answer } from "../../ui/notice";

const sampleMs = 3000;

/** Bytes a second by host. A delta is stored as it came, so the data shards grow by what the link has carried. */
function useRates(): ReadonlyMap<string, number> | undefined {
  const [rates, setRates] = useState<Map<string, number>>();
  useEffect(() => {
    let before = groups.peek();
    const timer = setInterval(() => {
      const next = new Map<string, number>();
      for (const group of groups.peek()?.values() ?? []) {
        const [was, is] = [before?.get(group.id)?.redundancy, group.redundancy];
        if (!was || !is || atSecondary(group)) continue;
        const grown = (Math.max(0, Number(is.storedBytes - was.storedBytes)) * is.data) / (is.data + is.parity);
        next.set(group.source, (next.get(group.source) ?? 0) + (grown * 1000) / sampleMs);
      }
      setRates(before && next);
      before = document.hidden || lost.peek() ? undefined : groups.peek(); // then they are not of now
    }, sampleMs);
    return () => clearInterval(timer);
  }, []);
  return rates;
}

export function Links() {
  const answer = useLoad((o) => api.listLinks({}, o), [], [changed.links.value, every(60)]);
  const rates = useRates();
  const hosts = [...new Set([...(groups.value?.values() ?? [])].map((group) => group.source))];
  const rate = (...names: string[]) => names.reduce((sum, name) => sum + (rates?.get(name) ?? 0), 0);
  const use = (...names: string[]) => (rates ? `${bytes(rate(...names))}/s` : "Measuring…");
  return (
    <Card title="Link usage" actions={may("operate") && <SetLimit />}>
      <Table
        rows={hosts.toSorted((a, b) => rate(b) - rate(a))}
        limit={10}
        id={(host) => host}
        columns={{ Host: (host) => host, "Sending rate": (host) => use(host) }}
      />
      <Answer of={answer}>
        {({ links }) => (
          <Table
            rows={links}
            id={(link) => link.name}
            columns={{
              Link: (link) => (
                <>
                  {link.name}
                  <small>
                    {plural(link.hosts.length, "host")}
                    {labels(link.labels) && ` with ${labels(link.labels)}`}
                  </small>
                </>
              ),
              Limit: (link) => link.limit,
              "In use": (link) => (
                <>
                  {use(...link.hosts)}
                  {link.bytesPerSecond > 0n && (
                    <>
                      {" "}
                      of {bytes(link.bytesPerSecond)}/s
                      <Progress label="Share of the limit" done={rate(...link.hosts)} total={link.bytesPerSecond} />
                    </>
                  )}
                </>
              ),
            }}
            actions={(link) => (
              <>
                <SetLimit old={link} />
                <RemoveLimit name={link.name} />
              </>
            )}
          />
        )}
      </Answer>
      <small>Rates are estimated from the growth of stored data, so repair and pruning distort them.</small>
    </Card>
  );
}

function SetLimit({ old }: { old?: LinkLimit }) {
  const request = (fields: FormData) => ({
    name: old?.name ?? text(fields, "name"),
    limit: text(fields, "limit"),
    labels: parseLabels(text(fields, "labels")),
  });

  async function save(fields: FormData) {
    const r = request(fields);
    if (!old && (await api.listLinks({})).links.some(({ name }) => name === r.name))
      throw new Error(`A limit named ${r.name} already exists. Choose another name, or edit that limit.`);
    await api.setLink(r);
  }

  function command(fields: FormData) {
    const r = request(fields);
    return ["link", "set", ...flags({ label: pairs(r.labels) }), ...operands(r.name, r.limit)];
  }

  return (
    <Action
      label={old ? "Edit limit" : "Limit bandwidth"}
      title={old && `Edit the limit ${old.name}`}
      submit="Save"
      form={old ? undefined : "add-link"}
      run={save}
      command={command}
    >
      <p>The hosts share this bandwidth for replication. Busy hosts get what idle hosts do not use.</p>
      {!old && <NameField example="wan" />}
      <Field
        label="Bytes a second"
        name="limit"
        required
        defaultValue={old?.limit}
        help="Such as 10MiB, or rules of which the first match applies: mon-fri 08:00-18:00 2MiB, 20MiB, Europe/Berlin. Without a time zone, hours are in UTC."
      />
      <Field
        label="Only hosts with these labels"
        name="labels"
        defaultValue={labels(old?.labels ?? {})}
        placeholder="All hosts"
        help="For example site=berlin."
      />
    </Action>
  );
}

function RemoveLimit({ name }: { name: string }) {
  return (
    <Action
      label="Remove limit"
      title={`Remove the limit ${name}`}
      run={() => api.deleteLink({ name })}
      command={() => ["link", "remove", ...operands(name)]}
    >
      <p>Its hosts send at full speed, unless another limit applies to them.</p>
    </Action>
  );
}
