// The frame of a group's pages.
import type { Group } from "../gen/admin/v1/admin_pb";
import { groups } from "../live";
import { route } from "../router";
import { Heading } from "../ui/layout";
import { Files } from "./files";
import { Timeline } from "./timeline";

export interface GroupProps {
  group: Group;
  query: URLSearchParams;
}

export function GroupPage({ name, tab }: { name: string; tab?: string }) {
  const group = groups.value?.get(name);
  const Page = tab === "files" ? Files : Timeline;
  return (
    <>
      <Heading title={name} />
      {group && <Page group={group} query={route.value.query} />}
    </>
  );
}
