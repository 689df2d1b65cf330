import { Group, Stack, Text, ThemeIcon } from "@mantine/core";
import type { Concern } from "../../admin/types";
import { pageLink, TextLink } from "../../router";
import { ConcernText } from "../../ui/concern_text";
import { capitalize } from "../../ui/format";
import { CircleAlert, Info, TriangleAlert } from "../../ui/icons";
import { Section } from "../../ui/section";
import { useFirst } from "../../ui/use_first";

const SEVERITIES = {
  critical: { color: "red", icon: CircleAlert },
  warning: { color: "yellow", icon: TriangleAlert },
  note: { color: "blue", icon: Info },
};
const SHOWN = 12;

export function Attention({ concerns }: { concerns: Concern[] }) {
  const { first, more } = useFirst(concerns, SHOWN, "things");
  if (concerns.length === 0) return null;
  return (
    <Section title="What needs attention">
      <Stack component="ul" gap="md" className="plain-list">
        {first.map(concern => (
          <Item key={concern.title} concern={concern} />
        ))}
      </Stack>
      {more}
    </Section>
  );
}

function PageLink({ concern: { isJob, disk, node } }: { concern: Concern }) {
  if (isJob) return <TextLink href={pageLink(["jobs"])}>Background work</TextLink>;
  if (disk !== null) return <TextLink href={pageLink(["nodes"], { disk: String(disk) })}>Show the disk</TextLink>;
  if (node !== null) return <TextLink href={pageLink(["nodes"], { node })}>Show the node</TextLink>;
  return null;
}

function Item({ concern }: { concern: Concern }) {
  const { color, icon: Icon } = SEVERITIES[concern.severity];
  return (
    <Group component="li" align="flex-start" wrap="nowrap" gap="sm">
      <ThemeIcon color={color} variant="light" radius="xl" size={28}>
        <Icon size={16} />
      </ThemeIcon>
      <Stack gap={4} style={{ minWidth: 0, overflowWrap: "anywhere" }}>
        <Text fw={600} size="sm" mt={3}>
          {capitalize(concern.title)}
        </Text>
        <ConcernText concern={concern} />
        <Text size="sm">
          <PageLink concern={concern} />
        </Text>
      </Stack>
    </Group>
  );
}
