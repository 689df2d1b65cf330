import { Badge, Button, Group, Modal, Stack, Table, Text, TextInput, Title } from "@mantine/core";
import { useState } from "react";
import { askIdentities, createIdentity } from "../../admin/client";
import { useGroups, usePolicies, useUsers } from "../../admin/queries";
import type { GroupInfo, PolicyInfo, UserInfo } from "../../admin/types";
import { isJson } from "../../policy/check";
import { describePolicy } from "../../policy/describe";
import { examplePolicy, useExampleBucket } from "../../policy/examples";
import { formatPolicy, PolicyEditor } from "../../policy/policy_editor";
import { Simulation } from "../../policy/simulation";
import { goTo, pageLink, TextLink } from "../../router";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { checkUnchanged } from "../../ui/draft";
import { EmptyState } from "../../ui/empty_state";
import { problemOf } from "../../ui/errors";
import { Facts } from "../../ui/facts";
import { formatCount } from "../../ui/format";
import { Plus, ScrollText } from "../../ui/icons";
import { ListSection } from "./list_section";
import { Names } from "./names";
import { confirmNarrowedPolicy } from "./own_access";

/** The node does not count who has a built-in policy. */
function usedBy({ isBuiltin, attachments }: PolicyInfo) {
  if (isBuiltin) return "not counted";
  return attachments ? formatCount(attachments) : "nobody";
}

export function Policies({ selected }: { selected?: string }) {
  const policies = usePolicies();
  const [isCreating, setCreating] = useState(false);
  const [removed, setRemoved] = useState<string>();
  const shown = policies.data?.find(policy => policy.name === selected);
  return (
    <>
      <ListSection
        query={policies}
        nouns="policies"
        columns={["Name", "Used by", ""]}
        wideColumns={["Used by"]}
        textOf={policy => policy.name}
        actions={
          <Allowed to="CreatePolicy">
            <Button leftSection={<Plus size={16} />} onClick={() => setCreating(true)}>
              Create policy
            </Button>
          </Allowed>
        }
        empty={<EmptyState icon={ScrollText} title="There are no policies yet" />}
        row={policy => (
          <Table.Tr key={policy.name}>
            <Table.Td>
              <Group gap="sm">
                <TextLink href={pageLink(["access", "policies", policy.name])} style={{ fontWeight: 600 }}>
                  {policy.name}
                </TextLink>
                {policy.isBuiltin && (
                  <Badge size="sm" variant="light" color="gray">
                    built in
                  </Badge>
                )}
              </Group>
              <Text size="xs" c="dimmed" style={{ overflowWrap: "anywhere" }}>
                {describePolicy(policy)}
              </Text>
            </Table.Td>
            <Table.Td className="wide-only">{usedBy(policy)}</Table.Td>
            <Table.Td>
              {!policy.isBuiltin && (
                <Group justify="flex-end">
                  <Allowed to="DeletePolicy">
                    <Button size="compact-sm" variant="subtle" color="red" onClick={() => setRemoved(policy.name)}>
                      Remove
                    </Button>
                  </Allowed>
                </Group>
              )}
            </Table.Td>
          </Table.Tr>
        )}
      />
      {isCreating && <PolicyDialog onClose={() => setCreating(false)} />}
      {shown && <PolicyDialog key={shown.name} policy={shown} onClose={() => goTo(pageLink(["access", "policies"]))} />}
      {removed && (
        <ActionModal
          title={`Remove the policy ${removed}?`}
          action="Remove policy"
          isDangerous
          onConfirm={() => askIdentities("removePolicy", { name: removed })}
          onClose={() => setRemoved(undefined)}
        >
          <Text size="sm">Only a policy that nobody has can be removed. Open it to see who has it.</Text>
        </ActionModal>
      )}
    </>
  );
}

function PolicyTrial({ text }: { text: string }) {
  return (
    <Allowed to="GetPolicy">
      <section>
        <Title order={3} size="sm" mb="xs">
          What does it allow?
        </Title>
        <Simulation draft={{ identity: text }} />
      </section>
    </Allowed>
  );
}

/** Somebody may see only one of the two lists. */
function Holders({ policy }: { policy: string }) {
  const users = useUsers();
  const groups = useGroups();
  return (
    <Facts
      facts={[
        ["Users", <Having key="users" policy={policy} among={users} />],
        ["Groups", <Having key="groups" policy={policy} among={groups} />],
      ]}
    />
  );
}

interface HavingProps {
  policy: string;
  among: { data?: (UserInfo | GroupInfo)[]; error: Error | null };
}

function Having({ policy, among }: HavingProps) {
  if (!among.data) return problemOf(among);
  return <Names names={among.data.filter(one => one.policies.includes(policy)).map(one => one.name)} />;
}

/** Creates a policy, or shows one. Built-in ones cannot be changed. */
function PolicyDialog({ policy, onClose }: { policy?: PolicyInfo; onClose: () => void }) {
  const [name, setName] = useState(policy?.name ?? "");
  const example = examplePolicy(useExampleBucket(), ["s3:GetObject", "s3:PutObject"]);
  const [text = example, setText] = useState(policy && formatPolicy(policy.text));
  const [start] = useState(policy?.text);
  const policies = usePolicies();
  const isBroken = !isJson(text);
  const save = async () => {
    if (!policy) return createIdentity("putPolicy", { name: name.trim(), text });
    await confirmNarrowedPolicy(policy.name, start ?? "", text);
    const { data } = await policies.refetch({ throwOnError: true });
    const present = data?.find(found => found.name === name.trim());
    checkUnchanged(start, present?.text);
    await askIdentities("putPolicy", { name: name.trim(), text });
  };
  if (policy?.isBuiltin) {
    return (
      <Modal opened onClose={onClose} title={policy.name} size="lg">
        <Stack>
          <Holders policy={policy.name} />
          <PolicyEditor label="Policy" text={text} kind="identity" />
          <PolicyTrial text={text} />
        </Stack>
      </Modal>
    );
  }
  return (
    <ActionModal
      title={policy ? policy.name : "Create a policy"}
      action={policy ? "Save" : "Create"}
      size="lg"
      isDisabled={!name.trim() || isBroken}
      more={!isBroken && <PolicyTrial text={text} />}
      onConfirm={save}
      onClose={onClose}
    >
      {policy && <Holders policy={policy.name} />}
      {!policy && (
        <TextInput
          label="Name"
          value={name}
          onChange={event => setName(event.currentTarget.value)}
          autoComplete="off"
          data-autofocus
        />
      )}
      <PolicyEditor label="Policy" text={text} kind="identity" onChange={setText} />
    </ActionModal>
  );
}
