// The steps of a plan, whose keys are STAGE/LIST/NAME.
interface Step {
  key: string;
  type: string;
}

/** Steps by stage, in order. Those of the cleanup come as one last stage. */
export function byStage<T extends Step>(steps: T[]): [string, T[]][] {
  const stages = new Map<string, T[]>();
  for (const step of steps) {
    const stage = isCleanup(step) ? "Cleanup" : `Stage ${step.key.split("/")[0]}`;
    stages.set(stage, [...(stages.get(stage) ?? []), step]);
  }
  return [...stages];
}

export const isGroup = ({ type }: Step) => type === "group" || type === "close";
export const isCleanup = ({ type }: Step) => type === "cleanup" || type === "close";

const nouns: Record<string, string> = { group: "Group", confirm: "Confirmation", close: "Close" };

export const stepTitle = ({ key, type }: Step) => `${nouns[type] ?? "Script"} ${key.split("/")[2]}`;
