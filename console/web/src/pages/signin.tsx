// What a visitor without a session sees.
import { rememberAddress } from "../router";
import { session } from "../session";
import { Heading } from "../ui/layout";
import { Problem } from "../ui/notice";

export function SignIn() {
  const { oidc, problem } = session.value ?? {};
  return (
    <main class="signin card">
      <p class="brand">
        <img src="/icon.svg" alt="" />
        Redoubt
      </p>
      <Heading title="Sign in" />
      <Problem error={problem} />
      {oidc && (
        <a class="button primary" href="/signin/oidc" onClick={rememberAddress}>
          Sign in with your organisation
        </a>
      )}
      <p class="muted">
        Run <code>redoubt console</code> on your machine, or ask an operator for a one-time link from{" "}
        <code>redoubt console invite</code>.
      </p>
    </main>
  );
}
