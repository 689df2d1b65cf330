import { Code, Text } from "@mantine/core";
import { partsOf } from "../admin/concerns";
import type { Concern } from "../admin/types";
import { Copyable } from "./copy";

/** What is wrong and what to do. The server writes commands within a sentence between backticks. */
export function ConcernText({ concern }: { concern: Concern }) {
  const { text, command } = partsOf(concern);
  return (
    <>
      <Text size="sm" c="dimmed" style={{ overflowWrap: "anywhere" }}>
        {text.split("`").map((part, index) =>
          // biome-ignore lint/suspicious/noArrayIndexKey: the parts have no state
          index % 2 ? <Code key={index}>{part}</Code> : part,
        )}
      </Text>
      {command && <Copyable text={command} />}
    </>
  );
}
