// The site's archive.
import { useState } from "preact/hooks";
import { api } from "../../api";
import { bytes, count, plural, seconds, sentence, setting } from "../../format";
import type { GroupArchive } from "../../gen/admin/v1/archive_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { href } from "../../router";
import { may } from "../../session";
import { Card, Facts, Table } from "../../ui/layout";
import { Answer, Badge, type Tone } from "../../ui/notice";
import { Warnings } from "../../ui/point";
import { Ago, Time } from "../../ui/time";
import { Waiting } from "../../ui/waiting";
import { RemoveArchive, SetUpArchive } from "./archiveform";

function condition(group: GroupArchive): [Tone, label: string, detail?: string] {
  if (group.notSetUp) return ["warn", "No archive"];
  if (group.damage) return ["bad", "Damaged", group.damage];
  if (group.error) return [group.failing ? "bad" : "warn", "Failing", group.error];
  if (group.abandoned) return ["warn", "Given up", group.abandonedError];
  if (group.late) return ["warn", "Late"];
  if (group.verifyError) return ["warn", "Not verified", group.verifyError];
  if (group.keepLimited) return ["warn", "Limited", "The site's longest lock is shorter than the schedule asks for."];
  if (group.upload) return ["info", "Uploading", `${bytes(group.upload.uploadedBytes)} so far`];
  return group.queued.length || !group.newest ? ["info", "Waiting"] : ["good", "OK"];
}

const troubled = (group: GroupArchive) => Number(["warn", "bad"].includes(condition(group)[0]));

export function Archive() {
  const [saved, setSaved] = useState<{ warnings: string[] }>();
  const answer = useLoad((o) => api.getArchive({}, o), [], [saved, changed.policies.value, every(30)]);
  const actions = answer.value && may("operate") && (
    <>
      {answer.value.archive && <RemoveArchive onRemoved={() => setSaved({ warnings: [] })} />}
      <SetUpArchive old={answer.value.archive} onSaved={setSaved} />
    </>
  );
  return (
    <Card title="Archive" actions={actions}>
      <Warnings of={saved?.warnings ?? []} />
      <Waiting methods={["RemoveArchive", "SetArchive"]} after={saved} />
      <Answer of={answer}>
        {({ archive, groups }) => (
          <>
            {archive ? (
              <Facts
                of={{
                  [archive.folder ? "Folder" : "Bucket"]: <span class="verbatim">{archive.url}</span>,
                  "Longest lock": archive.folder ? "None: a folder has no lock" : setting(seconds(archive.maxKeep)),
                  "Storage class": archive.storageClass,
                  Stored: archive.collected && (
                    <>
                      {bytes(archive.storedBytes)} in {plural(archive.points, "point")}
                      <small>
                        counted <Ago at={archive.collected} />
                      </small>
                    </>
                  ),
                  "Daily upkeep": archive.error && <span class="tinted bad">{sentence(archive.error)}</span>,
                }}
              />
            ) : (
              <p>There is no archive, so no copy outlives the loss of both sites.</p>
            )}
            <Table
              rows={groups.toSorted((a, b) => troubled(b) - troubled(a))}
              limit={10}
              id={({ group }) => group}
              empty={
                archive && (
                  <>
                    No group is archived yet. To choose what is archived, edit a <a href="#/site/policies">policy</a>.
                  </>
                )
              }
              columns={{
                Group: ({ group }) => (
                  <a class="name" href={href(["groups", group])}>
                    {group}
                  </a>
                ),
                Schedule: ({ schedule }) => sentence(schedule) || "None",
                Points: ({ points }) => count(points),
                Newest: ({ newest }) => <Time at={newest?.time} />,
                Verified: ({ verified }) => <Ago at={verified} />,
                State: (group) => {
                  const [tone, label, detail] = condition(group);
                  return (
                    <>
                      <Badge tone={tone}>{label}</Badge>
                      <small>{detail}</small>
                    </>
                  );
                },
              }}
            />
          </>
        )}
      </Answer>
    </Card>
  );
}
