// How a group's writes reach this site: host, relay, link, node.
import "./way.css";
import { bytes, duration, plural } from "../format";
import type { Group } from "../gen/admin/v1/admin_pb";
import type { Leg } from "../gen/admin/v1/relay_pb";
import { Card } from "../ui/layout";
import { Time } from "../ui/time";

/** Lag and rate, as far as they are known. */
export function flow({ connected, lagSeconds, bytesPerSecond }: Leg): string {
  const words = [
    !connected && "Down",
    lagSeconds !== undefined && `lag ${duration(lagSeconds)}`,
    connected && bytesPerSecond !== undefined && `${bytes(bytesPerSecond)}/s`,
  ];
  return words.filter(Boolean).join(" · ") || "Up";
}

function Station({ kind, name }: { kind: string; name: string }) {
  return (
    <li class="station">
      <small>{kind}</small>
      <strong>{name || "–"}</strong>
    </li>
  );
}

function Arrow({ kind, leg }: { kind: string; leg: Leg }) {
  return (
    <li class={`leg ${leg.connected ? "good" : "bad"}`}>
      <span>{flow(leg)}</span>
      <small>{leg.error || (leg.heldBy ? `${kind}, held back by ${leg.heldBy}` : kind)}</small>
    </li>
  );
}

export function Way({ group: { way } }: { group: Group }) {
  const [first, last] = [way?.legs[0], way?.legs.at(-1)];
  if (!way || !first || !last) return null;
  const used = way.relays.filter(({ inUse }) => inUse).map(({ name }) => name);
  const { entrusted } = way;
  return (
    <Card title="Replication path">
      <ol class="way">
        <Station kind="Host" name={first.from} />
        {first !== last && (
          <>
            <Arrow kind="Primary site" leg={first} />
            <Station kind={used.length > 1 ? "Relays" : "Relay"} name={used.join(", ")} />
          </>
        )}
        <Arrow kind={first === last ? "Direct link, without a relay" : "Link"} leg={last} />
        <Station kind="Node" name={last.to} />
      </ol>
      {entrusted && (
        <p>
          <strong>Held only by {used.length > 1 ? "the relays" : "the relay"}:</strong> the recovery points of{" "}
          {plural(entrusted.writes, "write")}
          {entrusted.since && (
            <>
              {" "}
              since <Time at={entrusted.since} />
            </>
          )}
          . The host's disks contain the latest data.
        </p>
      )}
    </Card>
  );
}
