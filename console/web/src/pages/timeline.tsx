import { position } from "../format";
import { Card, Facts } from "../ui/layout";
import type { GroupProps } from "./group";

export function Timeline({ group }: GroupProps) {
  return (
    <Card title="Timeline">
      <Facts of={{ "Newest point": position(group.committed) }} />
    </Card>
  );
}
