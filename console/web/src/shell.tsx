// What stands around every page: navigation, the person, and whether the page is live.
import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { follow, groups, heard, lost, noMajority, requestsPending, siteName } from "./live";
import { useAction } from "./load";
import { Alerts } from "./pages/alerts/page";
import { Events } from "./pages/events/page";
import { GroupPage } from "./pages/group";
import { Machines } from "./pages/machines";
import { Overview } from "./pages/overview/page";
import { Plans } from "./pages/plans/list";
import { NewPlan, Plan } from "./pages/plans/plan";
import { Run } from "./pages/plans/run";
import { NewPolicy, Policy } from "./pages/policy/page";
import { Reports } from "./pages/reports";
import { HeldNotice, Requests } from "./pages/requests";
import { Site } from "./pages/site/page";
import { Tour } from "./pages/tour/tour";
import { route } from "./router";
import { may, type Person, signOut } from "./session";
import { NoMajority } from "./ui/action";
import { Refusals } from "./ui/consequences";
import { Heading, Tabs } from "./ui/layout";
import { Badge, Loading, Notice, Problem } from "./ui/notice";
import { Time } from "./ui/time";

const sections: Record<string, string> = {
  plans: "Plans",
  runs: "Plans",
  events: "Events",
  alerts: "Alerts",
  requests: "Requests",
  reports: "Reports",
  site: "Site",
  policies: "Site",
};

export function Shell({ person }: { person: Person }) {
  const { path } = route.value;
  const address = path.join("/");
  const main = useRef<HTMLElement>(null);
  const leaving = useAction();
  useEffect(follow, []);
  useLayoutEffect(() => {
    // As after a link to another document: a screen reader begins with the new page.
    if (!main.current?.contains(document.activeElement)) main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [address]);

  return (
    <>
      <header class="bar">
        <p class="brand">
          <img src="/icon.svg" alt="" />
          <span>
            Redoubt<small title={siteName.value}>{siteName}</small>
          </span>
        </p>
        <Tabs
          label="Console"
          current={sections[path[0] ?? ""] ?? "Overview"}
          badges={{ Requests: requestsPending.value && <Badge tone="warn">Pending</Badge> }}
          links={{
            Overview: "#/",
            Plans: "#/plans",
            Events: "#/events",
            Alerts: "#/alerts",
            Requests: "#/requests",
            Reports: "#/reports",
            Site: "#/site",
          }}
        />
        <div class="row">
          <Connection />
          <span class="person">
            <strong>{person.name}</strong> <span class="muted">{person.role}</span>
          </span>
          <button type="button" onClick={() => void leaving.run(signOut)}>
            Sign out
          </button>
        </div>
      </header>
      <main class="page" ref={main} tabIndex={-1}>
        <Problem error={leaving.error} />
        {lost.value && <Lost />}
        <HeldNotice />
        {!may("operate") && (
          <div class="screen-only">
            <Notice tone="plain">
              Your role is {person.role}. Actions that need the role operator are hidden or disabled.
            </Notice>
          </div>
        )}
        {noMajority.value && sections[path[0] ?? ""] === "Plans" && <NoMajority />}
        {person.demo && <Tour />}
        <Page key={address} />
      </main>
      <Refusals />
    </>
  );
}

function Connection() {
  return (
    <span role="status">
      {lost.value ? (
        <Badge tone="bad">Offline</Badge>
      ) : heard.value ? (
        <Badge tone="good">Live</Badge>
      ) : (
        <Badge tone="plain">Connecting</Badge>
      )}
    </span>
  );
}

function Lost() {
  if (lost.value?.refusal) return <Problem error={lost.value.refusal} />;
  return (
    <div class="notice bad lost" role="alert">
      <strong>Connection lost.</strong>{" "}
      {heard.value && (
        <>
          This page shows the site as of <Time at={heard.value} />.{" "}
        </>
      )}
      The console keeps trying. If this node stays down, open the console of another node.
    </div>
  );
}

function Page() {
  const [crash] = useErrorBoundary();
  const {
    path: [section, name, ...rest],
    query,
  } = route.value;
  if (crash)
    return (
      <>
        <Heading title="This page cannot be shown" />
        <Problem error={crash} />
      </>
    );
  if (!groups.value)
    return (
      <>
        <h1 class="unseen">Redoubt</h1>
        <Loading />
      </>
    );
  if (!section) return <Overview />;
  if (section === "groups" && name) return <GroupPage name={name} tab={rest[0]} />;
  if (section === "plans") return name ? <Plan name={name} /> : query.has("new") ? <NewPlan /> : <Plans />;
  if (section === "runs" && name) return <Run id={[name, ...rest].join("/")} />;
  if (section === "events") return <Events />;
  if (section === "alerts") return <Alerts />;
  if (section === "requests") return <Requests />;
  if (section === "reports") return <Reports />;
  if (section === "site") return <Site tab={name} />;
  if (section === "policies") return name ? <Policy name={name} /> : <NewPolicy />;
  if (section === "machines") return <Machines />;
  return (
    <Heading title="No such page">
      <a href="#/">See all groups</a>
    </Heading>
  );
}
