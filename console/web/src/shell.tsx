// What stands around every page.
import { useEffect } from "preact/hooks";
import { follow } from "./live";
import { GroupPage } from "./pages/group";
import { route } from "./router";
import { type Person, signOut } from "./session";
import { Heading } from "./ui/layout";

export function Shell({ person }: { person: Person }) {
  useEffect(() => {
    const abort = new AbortController();
    void follow(abort.signal);
    return () => abort.abort();
  }, []);
  const [, name, tab] = route.value.path;
  return (
    <>
      <header class="bar">
        {person.name}
        <button onClick={() => void signOut()}>Sign out</button>
      </header>
      <main class="page">{name ? <GroupPage key={name} name={name} tab={tab} /> : <Heading title="Overview" />}</main>
    </>
  );
}
