// How a recovery point is named on every page.
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import type { ComponentChildren } from "preact";
import { count } from "../format";
import { Notice } from "./notice";
import { Time } from "./time";

/** "The disks as of TIME (recovery point 1:6940)". Children replace the plain ID, for example by a link. */
export function StateOf({ time, point, children }: { time?: Timestamp; point: string; children?: ComponentChildren }) {
  const [epoch, lsn] = point.split(":");
  return (
    <>
      The disks as of{" "}
      <strong>
        <Time at={time} exact />
      </strong>{" "}
      <span title={`Write number ${count(Number(lsn))} of epoch ${epoch}. Each failover begins a new epoch.`}>
        (recovery point {children ?? point})
      </span>
    </>
  );
}

export function Warnings({ of }: { of: string[] }) {
  return (
    <>
      {of.map((warning) => (
        <Notice key={warning} tone="warn">
          <strong>Warning:</strong> {warning}
        </Notice>
      ))}
    </>
  );
}
