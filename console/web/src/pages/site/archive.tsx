// The site's archive in S3. It is set up on the command line, so credentials never pass through a browser.
import { api } from "../../api";
import { bytes, count, plural, seconds, sentence, setting } from "../../format";
import type { GroupArchive } from "../../gen/admin/v1/archive_pb";
import { changed, every } from "../../live";
import { useLoad } from "../../load";
import { href } from "../../router";
import { Card, Facts, Table } from "../../ui/layout";
import { Answer, Badge, Hint, type Tone } from "../../ui/notice";
import { Ago, Time } from "../../ui/time";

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
  const answer = useLoad((o) => api.getArchive({}, o), [], [changed.policies.value, every(30)]);
  return (
    <Card title="Archive">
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
              empty={archive && "No group is archived. Add the key archive to a policy."}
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
            <Hint text={`To ${archive ? "change it" : "set one up"}, run \`redoubt archive setup\` on a node.`} />
          </>
        )}
      </Answer>
    </Card>
  );
}
