import { Accordion, Checkbox, Group, SimpleGrid, Stack, Switch, Text, TextInput } from "@mantine/core";
import {
  describeRule,
  getLifecycle,
  hasAction,
  type LifecycleRule,
  lacksVersionDays,
  mixesExpirations,
  NEW_RULE,
  setLifecycle,
} from "../../s3/lifecycle";
import { Allowed } from "../../ui/allowed";
import { BytesInput } from "../../ui/bytes_input";
import { CountInput } from "../../ui/count_input";
import { PairsEditor } from "../../ui/pairs_editor";
import { lifecycleWarning } from "./removal_warnings";
import { RuleList } from "./rule_list";
import { RuleScope } from "./rule_scope";
import { Setting } from "./setting";
import { Tiers } from "./tiers";
import { TransitionsEditor } from "./transitions_editor";

const DAYS_NEEDED =
  "Fill in “Delete old versions after”, or also clear “Keep this many old versions”. Otherwise, the other old versions would be deleted at once.";
const TWO_RULES_NEEDED =
  "One rule cannot both delete objects and remove delete markers. Clear one of the two, and add a second rule for it.";

export function LifecycleSettings({ bucket }: { bucket: string }) {
  return (
    <Stack>
      <Rules bucket={bucket} />
      <Allowed to="SetTier">
        <Tiers />
      </Allowed>
    </Stack>
  );
}

function Rules({ bucket }: { bucket: string }) {
  return (
    <Setting
      bucket={bucket}
      title="Lifecycle rules"
      about="Automatically delete objects, old versions and incomplete uploads after some time, or change their storage class."
      what="the lifecycle rules"
      load={getLifecycle}
      save={setLifecycle}
      warn={lifecycleWarning}
      isValid={rules => rules.every(hasAction) && !rules.some(lacksVersionDays) && !rules.some(mixesExpirations)}
    >
      {(rules, set) => (
        <RuleList
          rules={rules}
          onChange={set}
          newRule={NEW_RULE}
          empty={<Text size="sm">There are no rules: objects are kept until somebody deletes them.</Text>}
        >
          {(rule, setRule) => <RuleForm rule={rule} onChange={change => setRule({ ...rule, ...change })} />}
        </RuleList>
      )}
    </Setting>
  );
}

function RuleForm({ rule, onChange }: { rule: LifecycleRule; onChange: (change: Partial<LifecycleRule>) => void }) {
  return (
    <>
      <Group justify="space-between">
        <Text fw={600} size="sm">
          {describeRule(rule)}
        </Text>
        <Switch
          label="Active"
          checked={rule.isEnabled}
          onChange={event => onChange({ isEnabled: event.currentTarget.checked })}
        />
      </Group>
      <RuleScope rule={rule} />
      <TextInput
        label="Objects whose names begin with"
        placeholder="Anything"
        value={rule.prefix}
        onChange={event => onChange({ prefix: event.currentTarget.value })}
      />
      <SimpleGrid cols={{ base: 1, sm: 2 }}>
        <CountInput
          label="Delete objects after"
          unit="days"
          value={rule.expireAfterDays}
          disabled={Boolean(rule.expireAt)}
          error={mixesExpirations(rule) && TWO_RULES_NEEDED}
          onChange={expireAfterDays => onChange({ expireAfterDays })}
        />
        <CountInput
          label="Remove incomplete uploads"
          unit="days after their start"
          value={rule.abortUploadsAfterDays}
          onChange={abortUploadsAfterDays => onChange({ abortUploadsAfterDays })}
        />
        <CountInput
          label="Delete old versions after"
          unit="days"
          placeholder={rule.keptVersions && rule.isStoredWithoutDays ? "At once" : undefined}
          error={lacksVersionDays(rule) && DAYS_NEEDED}
          value={rule.expireVersionsAfterDays}
          onChange={expireVersionsAfterDays => onChange({ expireVersionsAfterDays })}
        />
        <CountInput
          label="Keep this many old versions"
          value={rule.keptVersions}
          disabled={
            rule.expireVersionsAfterDays === undefined && rule.keptVersions === undefined && !rule.isStoredWithoutDays
          }
          onChange={keptVersions => onChange({ keptVersions })}
        />
      </SimpleGrid>
      <Accordion variant="default" className="plain-accordion">
        <Accordion.Item value="more">
          <Accordion.Control>More conditions and actions</Accordion.Control>
          <Accordion.Panel>
            <SimpleGrid cols={{ base: 1, sm: 2 }}>
              <TextInput
                label="Name of the rule"
                value={rule.id}
                onChange={event => onChange({ id: event.currentTarget.value })}
              />
              <TextInput
                type="date"
                label="Delete objects on a day"
                value={rule.expireAt?.slice(0, 10) ?? ""}
                onChange={event => {
                  const day = event.currentTarget.value;
                  onChange({ expireAt: day ? `${day}T00:00:00Z` : undefined, expireAfterDays: undefined });
                }}
              />
              <BytesInput
                label="Only objects larger than"
                value={rule.largerThan}
                onChange={largerThan => onChange({ largerThan })}
              />
              <BytesInput
                label="Only objects smaller than"
                value={rule.smallerThan}
                onChange={smallerThan => onChange({ smallerThan })}
              />
            </SimpleGrid>
            <Checkbox
              my="md"
              label="Remove delete markers that no longer hide a version"
              checked={rule.removesDeleteMarkers}
              disabled={!rule.removesDeleteMarkers && Boolean(rule.expireAfterDays || rule.expireAt)}
              onChange={event => onChange({ removesDeleteMarkers: event.currentTarget.checked })}
            />
            <TransitionsEditor steps={rule.transitions} onChange={transitions => onChange({ transitions })} />
            <Text size="sm" fw={500} mb={4}>
              Only objects with these tags
            </Text>
            <PairsEditor pairs={rule.tags} onChange={tags => onChange({ tags })} noun="tag" max={10} />
          </Accordion.Panel>
        </Accordion.Item>
      </Accordion>
    </>
  );
}
