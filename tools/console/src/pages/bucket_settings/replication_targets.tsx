import { Button, Checkbox, Group, PasswordInput, SimpleGrid, Stack, Text, TextInput } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { getReplicationTargets, putReplicationTarget, removeReplicationTarget } from "../../admin/client";
import { useMay } from "../../admin/queries";
import type { ReplicationTargetInfo } from "../../admin/types";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { ErrorNotice } from "../../ui/error_notice";
import { Plus } from "../../ui/icons";
import { Section } from "../../ui/section";
import { useFields } from "../../ui/use_fields";

export function ReplicationTargets() {
  const may = useMay();
  const [isAdding, setAdding] = useState(false);
  const maySee = may?.("GetBucketTarget");
  const mayAdd = may?.("SetBucketTarget");
  if (!maySee && !mayAdd) return null;
  return (
    <Section
      title="Targets"
      about="A target is a bucket of another server. Nothing is copied there until a rule names it."
      actions={
        mayAdd && (
          <Button variant="default" leftSection={<Plus size={16} />} onClick={() => setAdding(true)}>
            Add a target
          </Button>
        )
      }
    >
      {maySee && <TargetList />}
      {isAdding && <TargetForm onClose={() => setAdding(false)} />}
    </Section>
  );
}

function TargetList() {
  const { data, error } = useQuery({ queryKey: ["replication targets"], queryFn: getReplicationTargets });
  if (!data) return error && <ErrorNotice error={error} what="see the targets" />;
  if (data.length === 0) return <Text size="sm">There is no target yet.</Text>;
  return (
    <Stack component="ul" gap="xs" className="plain-list" style={{ overflowWrap: "anywhere" }}>
      {data.map(target => (
        <Target key={target.name} target={target} />
      ))}
    </Stack>
  );
}

function Target({ target }: { target: ReplicationTargetInfo }) {
  const { name, location, failure, isConfigured } = target;
  const [dialog, setDialog] = useState<"change" | "remove">();
  const close = () => setDialog(undefined);
  return (
    <Group component="li" justify="space-between" gap="xs">
      <div style={{ flex: "1 1 16rem" }}>
        <Text size="sm">
          <b>{name}</b>: the bucket {location.bucket} at {location.endpoint}
        </Text>
        {failure && (
          <Text size="sm" c="red">
            It cannot be used: {failure}
          </Text>
        )}
      </div>
      {!isConfigured && (
        <Allowed to="SetBucketTarget">
          <Button variant="default" size="xs" aria-label={`Change ${name}`} onClick={() => setDialog("change")}>
            Change
          </Button>
          <Button variant="default" size="xs" aria-label={`Remove ${name}`} onClick={() => setDialog("remove")}>
            Remove
          </Button>
        </Allowed>
      )}
      {dialog === "change" && <TargetForm present={target} onClose={close} />}
      {dialog === "remove" && (
        <ActionModal
          title={`Remove the target ${name}?`}
          action="Remove"
          isDangerous
          onConfirm={() => removeReplicationTarget(name)}
          onClose={close}
        >
          <Text size="sm">This is possible when no rule names it. The copies at the target stay.</Text>
        </ActionModal>
      )}
    </Group>
  );
}

/** Adds a target, or replaces the keys of the `present` one, whose name, URL and bucket cannot change. */
function TargetForm({ present, onClose }: { present?: ReplicationTargetInfo; onClose: () => void }) {
  const { values, field } = useFields({
    name: present?.name ?? "",
    endpoint: present?.location.endpoint ?? "",
    region: present?.location.region ?? "",
    bucket: present?.location.bucket ?? "",
    accessKey: "",
    secretKey: "",
  });
  const isNew = !present;
  const { name, endpoint, region, bucket, accessKey, secretKey } = values;
  const [allowsPermanentDeletes, setAllowsPermanentDeletes] = useState(present?.allowsPermanentDeletes ?? false);
  const save = () =>
    putReplicationTarget(
      {
        name,
        location: { service: "s3", endpoint, region, bucket },
        keys: { kind: "accessKey", accessKey, secretKey },
        allowsPermanentDeletes,
      },
      isNew,
    );
  return (
    <ActionModal
      title={isNew ? "Add a target" : `Change the target ${name}`}
      action={isNew ? "Add" : "Change"}
      size="xl"
      isDisabled={[name, endpoint, bucket, accessKey, secretKey].includes("")}
      onConfirm={save}
      onClose={onClose}
    >
      <Text size="sm">The server first checks that the keys work.</Text>
      <SimpleGrid cols={{ base: 1, sm: 2 }} style={{ alignItems: "end" }}>
        <TextInput
          label="Name of the target"
          description="Small letters, digits, “-”, “_” and “.”."
          placeholder="offsite"
          data-autofocus={isNew || undefined}
          disabled={!isNew}
          {...field("name")}
        />
        <TextInput
          label="URL"
          description="Use HTTPS, because objects are sent decrypted."
          placeholder="https://backup.example.com"
          disabled={!isNew}
          {...field("endpoint")}
        />
        <TextInput
          label="Existing bucket"
          description="It must have versioning."
          disabled={!isNew}
          {...field("bucket")}
        />
        <TextInput label="Region (optional)" placeholder="us-east-1" {...field("region")} />
        <TextInput label="Access key" {...field("accessKey")} />
        <PasswordInput label="Secret key" {...field("secretKey")} />
      </SimpleGrid>
      <Checkbox
        label="Allow rules that delete versions there permanently"
        description="The copies then no longer protect against mistakes."
        checked={allowsPermanentDeletes}
        onChange={event => setAllowsPermanentDeletes(event.currentTarget.checked)}
      />
    </ActionModal>
  );
}
