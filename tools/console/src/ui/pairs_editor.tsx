import { ActionIcon, Button, Group, Stack, TextInput } from "@mantine/core";
import { Plus, Trash2 } from "./icons";

export type Pairs = [name: string, value: string][];

interface PairsEditorProps {
  pairs: Pairs;
  onChange: (pairs: Pairs) => void;
  /** What one pair is, such as `tag`. */
  noun: string;
  max?: number;
}

/** Names and values, such as tags and metadata. */
export function PairsEditor({ pairs, onChange, noun, max = Infinity }: PairsEditorProps) {
  const set = (index: number, pair: Pairs[number]) => onChange(pairs.map((old, at) => (at === index ? pair : old)));
  return (
    <Stack gap="xs">
      {pairs.map(([name, value], index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: the name changes while it is typed
        <Group key={index} gap="xs" wrap="nowrap">
          <TextInput
            aria-label={`Name of ${noun} ${index + 1}`}
            placeholder="Name"
            value={name}
            onChange={event => set(index, [event.currentTarget.value, value])}
            flex={1}
          />
          <TextInput
            aria-label={`Value of ${noun} ${index + 1}`}
            placeholder="Value"
            value={value}
            onChange={event => set(index, [name, event.currentTarget.value])}
            flex={1}
          />
          <ActionIcon
            variant="subtle"
            color="gray"
            aria-label={`Remove ${noun} ${index + 1}`}
            onClick={() => onChange(pairs.filter((_, at) => at !== index))}
          >
            <Trash2 size={16} />
          </ActionIcon>
        </Group>
      ))}
      {pairs.length < max && (
        <Button
          variant="subtle"
          size="compact-sm"
          leftSection={<Plus size={14} />}
          onClick={() => onChange([...pairs, ["", ""]])}
          style={{ alignSelf: "flex-start" }}
        >
          Add a {noun}
        </Button>
      )}
    </Stack>
  );
}
