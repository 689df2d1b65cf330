import { Alert, Code, Stack, Text } from "@mantine/core";

/** Names the objects that have too few chunks left. */
export function UnreadableObjects({ objects }: { objects: string[] }) {
  return (
    <Alert color="red" title="These objects cannot be repaired (there may be more)" mt="md">
      <Stack gap="xs">
        {objects.map(object => (
          <Code key={object}>{object}</Code>
        ))}
        <Text size="sm">
          Bring back the disks that have their chunks. Only if these disks are permanently lost, remove or replace them,
          delete these versions and abort these uploads.
        </Text>
      </Stack>
    </Alert>
  );
}
