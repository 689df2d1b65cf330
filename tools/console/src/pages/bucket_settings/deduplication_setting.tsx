import { Switch } from "@mantine/core";
import { getUsage, setDeduplication } from "../../admin/client";
import { Setting } from "./setting";

export function DeduplicationSetting({ bucket }: { bucket: string }) {
  return (
    <Setting<boolean>
      bucket={bucket}
      title="Deduplication"
      about="Equal parts of more than 1 MiB are stored once within the account, unless they are encrypted. This includes existing objects."
      what="the deduplication"
      load={async name => (await getUsage(name)).deduplication}
      save={setDeduplication}
    >
      {(isOn, set) => (
        <Switch label="Store equal parts once" checked={isOn} onChange={event => set(event.currentTarget.checked)} />
      )}
    </Setting>
  );
}
