// The relays of primary sites, as they report.
import { bytes, duration, plural } from "../../format";
import type { Relay } from "../../gen/admin/v1/relay_pb";
import { Card, Progress, Table } from "../../ui/layout";
import { Reasons, State } from "../../ui/state";
import { flow } from "../way";

function forecast({ silent, full, lastsSeconds }: Relay): string {
  if (silent) return "Unknown";
  if (full) return "Full";
  return lastsSeconds === undefined ? "Not filling" : `Full in ${duration(lastsSeconds)}`;
}

export function Relays({ relays }: { relays: Relay[] }) {
  if (!relays.length) return null;
  return (
    <Card title="Relays">
      <Table
        rows={relays}
        id={(relay) => relay.name}
        columns={{
          Relay: ({ name, spools }) => (
            <>
              {name}
              <small>{plural(new Set(spools.map(({ host }) => host)).size, "host")}</small>
            </>
          ),
          Health: ({ health }) => <State of={health?.level} />,
          "Spool space": ({ usedBytes, roomBytes }) => (
            <>
              {bytes(usedBytes)} of {bytes(roomBytes)}
              <Progress label="Spool space in use" done={usedBytes} total={roomBytes} />
            </>
          ),
          Forecast: forecast,
          Link: ({ link, silent, limitBytesPerSecond: limit }) => (
            <>
              {link && !silent ? flow(link) : "Unknown"}
              {limit > 0n && <small>limit {bytes(limit)}/s</small>}
            </>
          ),
          Sent: ({ sentBytes, offeredBytes }) => (
            <>
              {bytes(sentBytes)}
              <small>for {bytes(offeredBytes)} received from hosts</small>
            </>
          ),
        }}
      />
      <Reasons of={relays.flatMap(({ health, silent }) => (silent && health?.reasons) || [])} />
    </Card>
  );
}
