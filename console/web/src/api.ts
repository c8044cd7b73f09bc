// The admin RPC, at the page's own origin.
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { AdminService, ErrorDetailSchema } from "./gen/admin/v1/admin_pb";
import { readSession } from "./session";

async function send(input: RequestInfo | URL, init?: RequestInit): Promise<Response> {
  const response = await fetch(input, init).catch(() => {
    throw new ConnectError(
      "The node does not answer. What you asked for may or may not have reached it.",
      Code.Unavailable,
    );
  });
  if (response.status === 401) void readSession();
  return response;
}

export const api = createClient(
  AdminService,
  createConnectTransport({ baseUrl: "/", useBinaryFormat: true, fetch: send }),
);

/** The cause of an error and the way on, in words. */
export function explain(error: unknown): { message: string; hint: string } {
  const refusal = ConnectError.from(error);
  const [detail] = refusal.findDetails(ErrorDetailSchema);
  if (!detail) return { message: refusal.rawMessage, hint: "" };
  const subject = `${detail.op} ${detail.object}`.trim();
  return { message: subject ? `${subject}: ${detail.message}` : detail.message, hint: detail.hint };
}
