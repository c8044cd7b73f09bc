// The test failovers of a group that are open, on any node: each has a pin in the catalog.
import { api } from "../../api";
import { prepare } from "../../call";
import { position } from "../../format";
import type { Group } from "../../gen/admin/v1/admin_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { Action } from "../../ui/action";
import { Card, Table } from "../../ui/layout";
import { Problem } from "../../ui/notice";
import { Time } from "../../ui/time";
import { Disks } from "./disks";

export function Tests({ group: { id: group, retention } }: { group: Group }) {
  const kept = useLoad((o) => api.getRetention({ group }, o), [group], [retention?.pins, changed.exports.value]);
  const here = useLoad((o) => api.listExports({ group }, o), [group], [changed.exports.value, every(3)]).value?.exports;
  const tests = kept.value?.pins.filter((pin) => pin.kind === "export");
  if (!tests?.length) return <Problem error={kept.error} />;
  return (
    <Card title="Open tests">
      <Table
        rows={tests}
        id={(test) => test.name}
        columns={{
          Test: (test) => (
            <>
              {test.name}
              <small>on {test.by}</small>
            </>
          ),
          Point: (test) => (
            <>
              {position(test.position)}
              <small>
                <Time at={test.time} exact />
              </small>
            </>
          ),
          Disks: (test) => <Disks opened={here?.find(({ id }) => id === test.name)} node={test.by} />,
          Action: (test) => (
            <Action label="End test" local call={() => prepare("cleanupTest", { group, id: test.name })}>
              <p>
                The disks of {test.name} are closed, and all writes to them are discarded. Production is not affected.
              </p>
            </Action>
          ),
        }}
      />
    </Card>
  );
}
