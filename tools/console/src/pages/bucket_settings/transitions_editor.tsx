import { Button, Group, Stack, Text, TextInput } from "@mantine/core";
import { useStorageClasses } from "../../admin/queries";
import type { Transition } from "../../s3/lifecycle";
import { CountInput } from "../../ui/count_input";

interface TransitionsEditorProps {
  steps: Transition[];
  onChange: (steps: Transition[]) => void;
}

/** The steps of a lifecycle rule that change the storage class. */
export function TransitionsEditor({ steps, onChange }: TransitionsEditorProps) {
  const classes = useStorageClasses();
  const add = (isOfOldVersions: boolean) => onChange([...steps, { isOfOldVersions, storageClass: "", afterDays: 30 }]);
  const change = (step: Transition, fields: Partial<Transition>) =>
    onChange(steps.map(other => (other === step ? { ...step, ...fields } : other)));
  return (
    <Stack gap="xs" mb="md">
      {steps.map((step, index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: steps have no names
        <Group key={index} align="flex-end">
          <TextInput
            label={`Move ${step.isOfOldVersions ? "old versions" : "objects"} to the storage class`}
            value={step.storageClass}
            onChange={event => change(step, { storageClass: event.currentTarget.value })}
          />
          <CountInput
            label="After"
            unit="days"
            min={0}
            placeholder={step.at && `on ${step.at.slice(0, 10)}`}
            value={step.afterDays}
            onChange={afterDays => change(step, { afterDays: afterDays ?? Number.NaN, at: undefined })}
          />
          <Button variant="subtle" color="red" onClick={() => onChange(steps.filter(other => other !== step))}>
            Remove this step
          </Button>
        </Group>
      ))}
      {steps.length > 0 && classes && (
        <Text size="sm" c="dimmed">
          {classes.length > 0
            ? `Storage classes of sets and tiers: ${classes.join(", ")}`
            : "There is no other storage class yet. An administrator can add a tier on this page, or disks with “bucketsctl set add --class”."}
        </Text>
      )}
      <Group gap="xs">
        <Button size="xs" variant="default" onClick={() => add(false)}>
          Move objects
        </Button>
        <Button size="xs" variant="default" onClick={() => add(true)}>
          Move old versions
        </Button>
      </Group>
    </Stack>
  );
}
