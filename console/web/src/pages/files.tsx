import { position } from "../format";
import { Card, Facts } from "../ui/layout";
import type { GroupProps } from "./group";

export function Files({ group }: GroupProps) {
  return (
    <Card title="Files">
      <Facts of={{ "Newest point": position(group.committed) }} />
    </Card>
  );
}
