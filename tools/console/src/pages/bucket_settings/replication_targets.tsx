import { Button, Checkbox, PasswordInput, SimpleGrid, Stack, Text, TextInput } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { addReplicationTarget, getReplicationTargets } from "../../admin/client";
import { useMay } from "../../admin/queries";
import { ActionModal } from "../../ui/action_modal";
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
      {isAdding && <AddTarget onClose={() => setAdding(false)} />}
    </Section>
  );
}

function TargetList() {
  const { data, error } = useQuery({ queryKey: ["replication targets"], queryFn: getReplicationTargets });
  if (!data) return error && <ErrorNotice error={error} what="see the targets" />;
  if (data.length === 0) return <Text size="sm">There is no target yet.</Text>;
  return (
    <Stack component="ul" gap="xs" className="plain-list" style={{ overflowWrap: "anywhere" }}>
      {data.map(({ name, location, failure }) => (
        <li key={name}>
          <Text size="sm">
            <b>{name}</b>: the bucket {location.bucket} at {location.endpoint}
          </Text>
          {failure && (
            <Text size="sm" c="red">
              It cannot be used: {failure}
            </Text>
          )}
        </li>
      ))}
    </Stack>
  );
}

function AddTarget({ onClose }: { onClose: () => void }) {
  const { values, field } = useFields({ name: "", endpoint: "", region: "", bucket: "", accessKey: "", secretKey: "" });
  const { name, endpoint, region, bucket, accessKey, secretKey } = values;
  const [allowsPermanentDeletes, setAllowsPermanentDeletes] = useState(false);
  const add = () =>
    addReplicationTarget({
      name,
      location: { service: "s3", endpoint, region, bucket },
      keys: { kind: "accessKey", accessKey, secretKey },
      allowsPermanentDeletes,
    });
  return (
    <ActionModal
      title="Add a target"
      action="Add"
      size="xl"
      isDisabled={[name, endpoint, bucket, accessKey, secretKey].includes("")}
      onConfirm={add}
      onClose={onClose}
    >
      <Text size="sm">
        The server first checks that the keys work. To replace the keys of a target, add it again with the same name,
        URL and bucket.
      </Text>
      <SimpleGrid cols={{ base: 1, sm: 2 }} style={{ alignItems: "end" }}>
        <TextInput
          label="Name of the target"
          description="Small letters, digits, “-”, “_” and “.”."
          placeholder="photos-backup"
          data-autofocus
          {...field("name")}
        />
        <TextInput
          label="URL"
          description="Use HTTPS, because objects are sent decrypted."
          placeholder="https://backup.example.com"
          {...field("endpoint")}
        />
        <TextInput label="Existing bucket" description="It must have versioning." {...field("bucket")} />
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
