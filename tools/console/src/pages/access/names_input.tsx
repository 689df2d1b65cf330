import { MultiSelect, Text } from "@mantine/core";
import { problemOf } from "../../ui/errors";

interface NamesInputProps<T> {
  label: string;
  description?: string;
  /** The answer with what can be chosen. */
  known: { data?: T[]; error: Error | null };
  /** Shown below each name that can be chosen. */
  describe?: (choice: T) => string;
  value: string[];
  onChange: (names: string[]) => void;
}

/** Chooses policies, users or groups. If the server does not list them, it says why, and what is chosen stays. */
export function NamesInput<T extends { name: string }>({ known, describe, value, ...input }: NamesInputProps<T>) {
  const choices = new Map(known.data?.map(choice => [choice.name, choice]));
  const described = (name: string) => {
    const choice = choices.get(name);
    return (
      <div style={{ overflowWrap: "anywhere" }}>
        {name}
        <Text size="xs" c="dimmed">
          {choice && describe?.(choice)}
        </Text>
      </div>
    );
  };
  return (
    <MultiSelect
      {...input}
      data={known.data ? [...choices.keys()] : value}
      renderOption={describe && (({ option }) => described(option.value))}
      hidePickedOptions={Boolean(describe)}
      error={problemOf(known)}
      value={value}
      searchable
    />
  );
}
