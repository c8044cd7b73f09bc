// Calls that can be previewed before they are made.
import { create, type DescMethod, toJsonString } from "@bufbuild/protobuf";
import type { CallOptions } from "@connectrpc/connect";
import { api } from "./api";
import { accepting } from "./consent";
import { AdminService } from "./gen/admin/v1/admin_pb";
import type { Consequence } from "./gen/admin/v1/consent_pb";
import { type Loaded, useLoad } from "./load";

export interface Call {
  /** The method's name and its request in JSON, as PreviewCall takes them. */
  method: string;
  request: string;
  /** Makes the call, which accepts the consequences that were shown. */
  make: (shown: Consequence[]) => Promise<unknown>;
}

type API = typeof api;

/** Describes the call `api[name](request)` without making it. `done` gets its response. */
export function prepare<Name extends keyof API>(
  name: Name,
  request: Parameters<API[Name]>[0],
  done?: (response: Awaited<ReturnType<API[Name]>>) => unknown,
): Call {
  const method: DescMethod = AdminService.method[name];
  const send = api[name] as (request: unknown, options: CallOptions) => ReturnType<API[Name]>;
  return {
    method: method.name,
    request: toJsonString(method.input, create(method.input, request as Record<string, unknown>)),
    async make(shown) {
      const response = await send(request, { headers: accepting(shown) });
      return done?.(response);
    },
  };
}

/** Asks the daemon for the consequences of a call. It does not poll, so that they do not change under a click. */
export function useConsequences(call?: Call): Loaded<Consequence[]> {
  const { method, request } = call ?? {};
  const answer = useLoad(
    async (o) => (method ? (await api.previewCall({ method, request }, o)).consequences : []),
    [method, request],
  );
  return call ? answer : { value: [] };
}
