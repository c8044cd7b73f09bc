import { bytes, plural } from "../../format";
import type { Disk } from "../../gen/admin/v1/admin_pb";

/** Where clients reach the disks that a node serves. Only that node knows the addresses. */
export function Disks({ disks = [], node }: { disks?: Disk[]; node: string }) {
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
    </>
  );
}
