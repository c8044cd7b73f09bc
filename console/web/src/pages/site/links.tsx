// What the hosts send, and the limits that they are under.
import { useEffect, useState } from "preact/hooks";
import { api } from "../../api";
import { bytes, plural } from "../../format";
import { atSecondary } from "../../group";
import { changed, every, groups, lost } from "../../live";
import { useLoad } from "../../load";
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
    <Card title="Link usage">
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
                  <small>{plural(link.hosts.length, "host")}</small>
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
          />
        )}
      </Answer>
      <small>
        Rates are estimated from the growth of stored data, so repair and pruning distort them. Set limits with{" "}
        <code>redoubt link set</code>.
      </small>
    </Card>
  );
}
