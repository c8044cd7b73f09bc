// Starts the console.
import "./style/tokens.css";
import "./style/base.css";
import "./style/parts.css";
import "./style/shell.css";
import { render } from "preact";
import { SignIn } from "./pages/signin";
import { replace, restoreAddress, route } from "./router";
import { readSession, session, shownPerson, signIn } from "./session";
import { Shell } from "./shell";

/** Signs in if the address is an invitation, and takes its token out of the browser's history. */
function redeem(): boolean {
  const [page, token] = route.value.path;
  if (page !== "signin" || !token) return false;
  replace("#/");
  void signIn(token);
  return true;
}

function Console() {
  if (!session.value) return null;
  const { person } = session.value;
  return person ? <Shell key={shownPerson()} person={person} /> : <SignIn />;
}

restoreAddress();
addEventListener("hashchange", redeem);
if (!redeem()) void readSession();
render(<Console />, document.body);
