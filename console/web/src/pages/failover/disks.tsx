import { api } from "../../api";
import { bytes, plural } from "../../format";
import type { Disk, Export, Group } from "../../gen/admin/v1/admin_pb";
import { writer } from "../../group";
import { changed } from "../../live";
import { useLoad } from "../../load";

export function ProductionDisks({ group }: { group: Group }) {
  const here = useLoad(
    (o) => api.listExports({ group: group.id }, o),
    [group.id, group.epoch],
    [changed.exports.value],
  );
  return (
    <Disks disks={group.disks} opened={here.value?.exports.find(({ kind }) => kind !== "test")} node={writer(group)} />
  );
}

/** Where clients reach the disks that a node serves. Only that node knows the addresses. */
export function Disks({
  opened,
  disks = opened?.disks ?? [],
  node,
}: {
  opened?: Export;
  disks?: Disk[];
  node: string;
}) {
  if (!disks.some((disk) => disk.uri))
    return (
      <small>
        Run <code>redoubt disk list</code> on {node} to see the addresses of the disks.
      </small>
    );
  return (
    <>
      {disks.map((disk) => (
        <div key={disk.id}>
          <small>
            {disk.name}, {bytes(disk.size)}, {plural(disk.clients, "client")}
          </small>
          <pre class="address">{disk.remoteUri || disk.uri}</pre>
        </div>
      ))}
      {!!opened?.mountCommands.length && (
        <details>
          <summary>How to mount the disks</summary>
          <p>Run as root on {node}:</p>
          <pre class="address">{opened.mountCommands.join("\n")}</pre>
          <p>To unmount them:</p>
          <pre class="address">{opened.unmountCommands.join("\n")}</pre>
        </details>
      )}
    </>
  );
}
