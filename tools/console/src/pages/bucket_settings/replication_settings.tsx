import { Accordion, Button, Checkbox, Group, SimpleGrid, Stack, Switch, Text, TextInput } from "@mantine/core";
import { useState } from "react";
import { startBatchJob } from "../../admin/client";
import { pageLink, TextLink } from "../../router";
import { useVersioning } from "../../s3/queries";
import { getReplication, type ReplicationRule, setReplication } from "../../s3/replication";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { CountInput } from "../../ui/count_input";
import { PairsEditor } from "../../ui/pairs_editor";
import { ReplicationTargets } from "./replication_targets";
import { RuleList } from "./rule_list";
import { RuleScope } from "./rule_scope";
import { Setting } from "./setting";

const TAGS_MAX = 10;
const NEW_REPLICATION: ReplicationRule = {
  isEnabled: true,
  priority: 0,
  prefix: "",
  tags: [],
  copiesDeletions: true,
  target: "",
  others: [],
  othersOfTarget: [],
};

export function ReplicationSettings({ bucket }: { bucket: string }) {
  return (
    <Stack>
      <Rules bucket={bucket} />
      <ReplicationTargets />
    </Stack>
  );
}

function Rules({ bucket }: { bucket: string }) {
  const versioning = useVersioning(bucket);
  const [isCopying, setCopying] = useState(false);
  return (
    <Setting
      bucket={bucket}
      title="Replication"
      about="New objects are copied to targets, which are buckets of other deployments."
      what="the replication rules"
      load={getReplication}
      save={setReplication}
      isValid={({ rules }) => rules.every(rule => rule.target)}
    >
      {({ role, rules }, set, saved) => (
        <>
          {versioning.data && versioning.data !== "enabled" && (
            <Text size="sm">
              This needs versioning. Switch it on under{" "}
              <TextLink href={pageLink(["buckets", bucket, "settings"])}>General</TextLink> first.
            </Text>
          )}
          <RuleList
            rules={rules}
            onChange={next => set({ role, rules: next })}
            newRule={NEW_REPLICATION}
            empty={<Text size="sm">There are no rules: objects are only stored here.</Text>}
          >
            {(rule, setRule) => <RuleForm rule={rule} onChange={change => setRule({ ...rule, ...change })} />}
          </RuleList>
          {saved.rules.length > 0 && (
            <Allowed to="StartBatchJob" on={bucket}>
              <Button variant="default" style={{ alignSelf: "flex-start" }} onClick={() => setCopying(true)}>
                Copy existing objects…
              </Button>
            </Allowed>
          )}
          {isCopying && (
            <ActionModal
              title="Copy the existing objects?"
              action="Copy"
              onConfirm={() =>
                startBatchJob({ action: { replicate: {} }, objects: { bucket, prefix: "" }, dryRun: false })
              }
              onClose={() => setCopying(false)}
            >
              <Text size="sm">
                Versions that the other side does not have yet are copied, as far as the saved rules apply to them.
                “Background work” shows the progress.
              </Text>
            </ActionModal>
          )}
        </>
      )}
    </Setting>
  );
}

function RuleForm({ rule, onChange }: { rule: ReplicationRule; onChange: (change: Partial<ReplicationRule>) => void }) {
  return (
    <>
      <Group justify="space-between" align="flex-end">
        <TextInput
          label="Name of the target"
          placeholder="offsite"
          value={rule.target}
          onChange={event => onChange({ target: event.currentTarget.value.trim() })}
        />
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
      <Checkbox
        label="Also delete objects there that are deleted here"
        description="They can be restored there. Rules for some tags only cannot do this."
        checked={rule.copiesDeletions}
        disabled={rule.tags.length > 0}
        onChange={event => onChange({ copiesDeletions: event.currentTarget.checked })}
      />
      <Checkbox
        label="Also delete versions there that are permanently deleted here"
        description="They cannot be restored there. The target must allow this. Locked copies stay."
        checked={rule.copiesRemovals ?? false}
        onChange={event => onChange({ copiesRemovals: event.currentTarget.checked })}
      />
      <Accordion variant="default" className="plain-accordion">
        <Accordion.Item value="more">
          <Accordion.Control>More conditions</Accordion.Control>
          <Accordion.Panel>
            <SimpleGrid cols={{ base: 1, sm: 2 }} mb="md">
              <CountInput
                label="Priority"
                description="If several rules have the same target, the highest one counts."
                min={0}
                value={rule.priority}
                onChange={priority => onChange({ priority: priority ?? Number.NaN })}
              />
            </SimpleGrid>
            <Text size="sm" fw={500} mb={4}>
              Only objects with these tags
            </Text>
            <PairsEditor
              pairs={rule.tags}
              onChange={tags => onChange({ tags, copiesDeletions: rule.copiesDeletions && tags.length === 0 })}
              noun="tag"
              max={TAGS_MAX}
            />
          </Accordion.Panel>
        </Accordion.Item>
      </Accordion>
    </>
  );
}
