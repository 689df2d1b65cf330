import { ActionIcon, Button, Group, Paper, Stack } from "@mantine/core";
import type { ReactNode } from "react";
import { Plus, Trash2 } from "../../ui/icons";

interface RuleListProps<Rule> {
  rules: Rule[];
  onChange: (rules: Rule[]) => void;
  newRule: Rule;
  /** Shown if there are no rules. */
  empty: ReactNode;
  children: (rule: Rule, set: (rule: Rule) => void) => ReactNode;
}

/** A list of rules, each with a form of its own. */
export function RuleList<Rule>({ rules, onChange, newRule, empty, children }: RuleListProps<Rule>) {
  return (
    <Stack>
      {rules.length === 0 && empty}
      {rules.map((rule, index) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: the names of rules change while they are typed
        <Paper key={index} withBorder p="md" bg="transparent">
          <Group align="flex-start" wrap="nowrap">
            <Stack flex={1} gap="sm" style={{ minWidth: 0 }}>
              {children(rule, next => onChange(rules.map((old, at) => (at === index ? next : old))))}
            </Stack>
            <ActionIcon
              variant="subtle"
              color="gray"
              aria-label={`Remove rule ${index + 1}`}
              onClick={() => onChange(rules.filter((_, at) => at !== index))}
            >
              <Trash2 size={16} />
            </ActionIcon>
          </Group>
        </Paper>
      ))}
      <Button
        variant="light"
        leftSection={<Plus size={16} />}
        onClick={() => onChange([...rules, newRule])}
        style={{ alignSelf: "flex-start" }}
      >
        Add a rule
      </Button>
    </Stack>
  );
}
