import { Button, Group, Stack } from "@mantine/core";
import { hasUnreadableNumber } from "./draft";
import { ErrorNotice } from "./error_notice";
import { useUnsaved } from "./unsaved";
import { useAction } from "./use_action";

interface SaveBarProps {
  /** What would be saved. */
  value: unknown;
  isChanged: boolean;
  isValid?: boolean;
  save: () => Promise<unknown>;
  /** `saved`: what was saved. Later changes stay. */
  reset: (saved?: unknown) => void;
  /** What is saved, for messages: `the tags`. */
  what: string;
}

/** Saves or discards the changes of a form. It is only there if there are some. */
export function SaveBar({ value, isChanged, isValid = true, save, reset, what }: SaveBarProps) {
  useUnsaved(isChanged);
  const mutation = useAction({
    mutationFn: async () => {
      await save();
      return value;
    },
    onSuccess: saved => reset(saved),
    meta: { showsError: true, awaitsRefresh: true, done: `Saved ${what}.` },
  });
  if (!isChanged && !mutation.error) return null;
  const canSave = isChanged && isValid && !hasUnreadableNumber(value);
  return (
    <Stack gap="sm">
      {mutation.error && <ErrorNotice error={mutation.error} what={`save ${what}`} />}
      <Group gap="xs">
        <Button onClick={() => mutation.mutate()} loading={mutation.isPending} disabled={!canSave}>
          Save
        </Button>
        <Button
          variant="default"
          onClick={() => {
            reset();
            mutation.reset();
          }}
        >
          Discard
        </Button>
      </Group>
    </Stack>
  );
}
