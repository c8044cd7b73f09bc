// The writes that an unplanned failover left behind.
import { api } from "../../api";
import { bytes, count, plural, position } from "../../format";
import type { Group, LossReceipt } from "../../gen/admin/v1/admin_pb";
import { useLoad } from "../../load";
import { Card, Facts, Table } from "../../ui/layout";
import { Answer, Notice } from "../../ui/notice";
import { Time } from "../../ui/time";

export function Receipt({ group }: { group: Group }) {
  const answer = useLoad(
    (o) => api.getLossReceipt({ group: group.id, maxWrites: 100 }, o),
    [group.id, group.epoch],
    [group.hasLossReceipt, group.state],
  );
  return (
    <Card title="Loss receipt">
      <Answer of={answer}>{({ receipt }) => receipt && <Lost receipt={receipt} />}</Answer>
    </Card>
  );
}

function Lost({ receipt }: { receipt: LossReceipt }) {
  const { records, writes, disks } = receipt;
  const missing = Object.values(receipt.missingDisks).join(", ");
  return (
    <>
      {missing && (
        <Notice tone="warn">
          <strong>The recovery point lacks these disks: {missing}.</strong> Their earlier writes are not counted here.
          Keep their images on the host.
        </Notice>
      )}
      {receipt.snapshotCapture && !receipt.complete ? (
        <Notice tone="warn">
          <strong>Everything that the machine wrote after the recovery point is lost.</strong> Reverse replication saves
          those blocks as a branch.
        </Notice>
      ) : receipt.complete ? (
        <Notice tone={records ? "warn" : "good"}>
          <strong>
            {records ? `Exactly ${plural(records, "write")} lost, ${bytes(receipt.bytes)}.` : "No write was lost."}
          </strong>
        </Notice>
      ) : (
        <Notice tone="warn">
          <strong>{records ? `At least ${plural(records, "write")} lost.` : "No loss is known so far."}</strong>{" "}
          {receipt.unknownSince
            ? "The exact number of lost writes will be known once the protected host is back."
            : "The protected host has reported what it has, but not every lost write can be listed."}
        </Notice>
      )}
      <Facts
        of={{
          "Failed over to point": position(receipt.fork),
          "Last known write on the host": position(receipt.oldHead),
          "First lost write": receipt.firstTime && <Time at={receipt.firstTime} exact />,
          "Last lost write": receipt.lastTime && <Time at={receipt.lastTime} exact />,
          "Writes unknown since": receipt.unknownSince && <Time at={receipt.unknownSince} exact />,
          Disks: disks.map((disk) => `${disk.name}: ${bytes(disk.bytes)}`).join(", "),
          "Lost writes saved on the host as branch": receipt.branch,
        }}
      />
      {writes.length > 0 && (
        <details>
          <summary>List the writes</summary>
          <Table
            rows={writes}
            id={(write) => String(write.lsn)}
            columns={{
              LSN: (write) => String(write.lsn),
              Time: (write) => <Time at={write.time} exact />,
              Kind: (write) => write.kind,
              Disk: (write) => disks.find(({ disk }) => disk === write.disk)?.name ?? write.disk,
              Offset: (write) => count(write.extent?.off ?? 0),
              Length: (write) => bytes(write.extent?.len ?? 0),
            }}
          />
          {receipt.truncated && (
            <p class="muted">
              Only the first writes are shown. Run <code>redoubt failover receipt {receipt.group}</code> to see more.
            </p>
          )}
        </details>
      )}
    </>
  );
}
