import { Button, PasswordInput, Select, SimpleGrid, Text, Textarea, TextInput } from "@mantine/core";
import { useState } from "react";
import type { NewRemote } from "../../admin/client";
import { addTier } from "../../admin/client";
import { useRemoteStores } from "../../admin/queries";
import { ActionModal } from "../../ui/action_modal";
import { Plus } from "../../ui/icons";
import { RemoteList } from "../../ui/remote_list";
import { Section } from "../../ui/section";
import { useFields } from "../../ui/use_fields";

const EMPTY = {
  name: "",
  endpoint: "",
  region: "",
  account: "",
  bucket: "",
  prefix: "",
  accessKey: "",
  secretKey: "",
  keyFile: "",
};

const STORES = {
  s3: { label: "Buckets, MinIO or another S3 server", needs: ["endpoint", "accessKey", "secretKey"] },
  aws: { label: "Amazon S3", needs: ["region", "accessKey", "secretKey"] },
  azure: { label: "Azure Blob Storage", needs: ["account", "secretKey"] },
  gcs: { label: "Google Cloud Storage", needs: ["keyFile"] },
} as const;

type Store = keyof typeof STORES;

export function Tiers() {
  const tiers = useRemoteStores()?.filter(({ kind }) => kind === "tier");
  const [isAdding, setAdding] = useState(false);
  return (
    <Section
      title="Tiers"
      about="A tier is a bucket of another store. The rules of all buckets can move objects there, with its name as the storage class."
      actions={
        <Button variant="default" leftSection={<Plus size={16} />} onClick={() => setAdding(true)}>
          Add a tier
        </Button>
      }
    >
      {tiers && (tiers.length > 0 ? <RemoteList remotes={tiers} /> : <Text size="sm">There is no tier yet.</Text>)}
      {isAdding && <AddTier onClose={() => setAdding(false)} />}
    </Section>
  );
}

/** Leaves out what was typed into the fields of other stores. */
function tierOf(store: Store, values: typeof EMPTY): NewRemote {
  const { name, endpoint, region, account, bucket, prefix, accessKey, secretKey, keyFile } = values;
  const folder = { endpoint, bucket, prefix };
  switch (store) {
    case "azure":
      return { name, location: { service: "azure", account, ...folder }, keys: { kind: "accountKey", key: secretKey } };
    case "gcs":
      return { name, location: { service: "gcs", ...folder }, keys: { kind: "serviceAccount", json: keyFile } };
    default:
      return {
        name,
        location: { service: "s3", region, ...folder },
        keys: { kind: "accessKey", accessKey, secretKey },
      };
  }
}

function AddTier({ onClose }: { onClose: () => void }) {
  const [store, setStore] = useState<Store>("s3");
  const { values, field } = useFields(EMPTY);
  const isS3 = store === "s3" || store === "aws";
  return (
    <ActionModal
      title="Add a tier"
      action="Add"
      size="xl"
      isDisabled={!values.name || !values.bucket || STORES[store].needs.some(name => !values[name])}
      onConfirm={() => addTier(tierOf(store, values))}
      onClose={onClose}
    >
      <Text size="sm">
        The server first writes, reads and deletes a test object there. A tier is not a backup: its data is encrypted,
        and only this deployment can read it.
      </Text>
      <SimpleGrid cols={{ base: 1, sm: 2 }} style={{ alignItems: "end" }}>
        <TextInput
          label="Name of the tier"
          description="Capital letters, digits, “_” and “-”."
          placeholder="COLD"
          data-autofocus
          {...field("name")}
        />
        <Select
          label="Kind of store"
          data={Object.entries(STORES).map(([value, { label }]) => ({ value, label }))}
          value={store}
          onChange={value => setStore(value as Store)}
          allowDeselect={false}
        />
        <TextInput
          label={store === "s3" ? "URL" : "URL (optional)"}
          placeholder={store === "s3" ? "https://archive.example.com" : "The public cloud"}
          {...field("endpoint")}
        />
        {isS3 && (
          <TextInput
            label={store === "aws" ? "Region" : "Region (optional)"}
            placeholder="us-east-1"
            {...field("region")}
          />
        )}
        {store === "azure" && <TextInput label="Storage account" {...field("account")} />}
        <TextInput label={store === "azure" ? "Existing container" : "Existing bucket"} {...field("bucket")} />
        <TextInput label="Prefix (optional)" {...field("prefix")} />
        {isS3 && <TextInput label="Access key" {...field("accessKey")} />}
        {store !== "gcs" && <PasswordInput label={isS3 ? "Secret key" : "Account key"} {...field("secretKey")} />}
      </SimpleGrid>
      {store === "gcs" && (
        <Textarea
          label="Key of a service account"
          description="Paste the contents of its JSON file."
          rows={4}
          {...field("keyFile")}
        />
      )}
    </ActionModal>
  );
}
