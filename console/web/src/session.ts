// Who is signed in.
import { signal } from "@preact/signals";

export interface Person {
  name: string;
  role: string;
  /** Set only by the console of `redoubt demo --console`. */
  demo?: boolean;
  /** The console uses a node's admin socket, and so has the rights of root there. */
  onNode?: boolean;
}

/** Undefined until the node has said whether there is a session. */
export const session = signal<{ person?: Person; oidc?: boolean; problem?: string }>();

/** ROLE/NAME of the person whom this tab shows. A sign-in in another tab changes the cookie, but not this. */
export function shownPerson(): string {
  const person = session.value?.person;
  return person ? `${person.role}/${person.name}` : "";
}

/** Names the shown person in a request, which the node refuses if the session is someone else's by now. */
export function asShown(init?: RequestInit): RequestInit {
  const headers = new Headers(init?.headers);
  headers.set("Redoubt-Person", encodeURIComponent(shownPerson()));
  return { ...init, headers };
}

/** The address of a download. Like asShown, it names the shown person. */
export const download = (kind: string, query: Record<string, string>) =>
  `/download/${kind}?${new URLSearchParams({ as: shownPerson(), ...query })}`;

interface Refusal {
  oidc?: boolean;
  message?: string;
  hint?: string;
}

const words = ({ message, hint }: Refusal) =>
  message && hint ? `${message}${message.endsWith(".") ? "" : ";"} ${hint}` : message;

const unreachable = "The node does not respond. Try again, or open the console of another node.";

export async function readSession(problem?: string): Promise<void> {
  const before = session.value;
  try {
    const response = await fetch("/session");
    if (response.ok) {
      session.value = { person: (await response.json()) as Person };
      return;
    }
    const refusal = (await response.json()) as Refusal;
    problem ??= before?.person ? "Your session has ended." : words(refusal) || before?.problem;
    session.value = { oidc: refusal.oidc, problem };
  } catch {
    session.value ??= { problem: unreachable };
  }
}

/** Redeems the token of an invitation. */
export async function signIn(token: string): Promise<void> {
  const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify({ token }) };
  const response = await fetch("/session", request).catch(() => undefined);
  if (response?.ok) return readSession();
  const refusal = (await response?.json().catch(() => undefined)) as Refusal | undefined;
  await readSession(words(refusal ?? {}) ?? unreachable);
}

export async function signOut(): Promise<void> {
  const response = await fetch("/session", asShown({ method: "DELETE" })).catch(() => undefined);
  if (!response?.ok && response?.status !== 401) throw new Error(`You are still signed in. ${unreachable}`);
  session.value = {};
  await readSession();
}

export type Right = "operate" | "hold" | "review";

/** Whether to offer an action. It is the node that decides. */
export function may(right: Right): boolean {
  const role = session.value?.person?.role;
  return role === "keeper" ? right !== "operate" : role !== "viewer";
}
