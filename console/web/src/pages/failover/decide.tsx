// After a failover: keep the point, try another, or give production back.
import { api } from "../../api";
import { prepare } from "../../call";
import { position } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { flushedTo, placed, writer } from "../../group";
import { useLoad } from "../../load";
import { Action } from "../../ui/action";
import { Card, Facts } from "../../ui/layout";
import { Notice } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Time } from "../../ui/time";
import { ChangePoint } from "./change";
import { ProductionDisks } from "./disks";

export function Decide({ group, at, planned }: { group: Group; at: string | null; planned: boolean }) {
  const { id, source, promotion } = group;
  const point = position(promotion?.position);
  const opened = useLoad((o) => api.resolvePoint({ group: id, point }, o), [id, point]).value;
  const commit = <p>Point {point} stays in production, and the failover can no longer be cancelled.</p>;
  const off = placed(group) && " The VM at the secondary site will be powered off.";
  const cancel = (
    <p>
      {source} continues with its own data. Writes made on {writer(group)} are removed from production, but are kept and
      can be opened from the timeline.{off}
    </p>
  );
  return (
    <Card title="Check the disks, then decide">
      {at && at !== point && (
        <Notice tone="warn">
          <strong>The failover has already opened point {point}.</strong> To open {at}, use Change point before you
          commit.
        </Notice>
      )}
      <Facts
        of={{
          "Production on": writer(group),
          "Flushed writes": flushedTo(group),
          "Recovery point": point,
          "Disks as of": <Time at={opened?.time} exact />,
          "Lost writes": planned && "None that reached the disks",
        }}
      />
      <Warnings of={opened?.warnings ?? []} />
      <ProductionDisks group={group} />
      {/* A dialog about one point closes when another operator opens another. */}
      <div class="ways" key={String(group.epoch)}>
        <Action
          label="Commit"
          title={`Commit the failover of ${id}`}
          kind="primary"
          name={id}
          disabled={!!group.job}
          run={() => api.commitFailover({ group: id })}
        >
          {commit}
        </Action>
        {commit}
        <ChangePoint group={group} at={at ?? "latest"} />
        <Action label="Cancel failover" name={id} call={() => prepare("cancelFailover", { group: id })}>
          {cancel}
        </Action>
        {cancel}
      </div>
    </Card>
  );
}
