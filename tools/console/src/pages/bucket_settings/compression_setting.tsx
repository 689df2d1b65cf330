import { SimpleGrid, Switch, TagsInput } from "@mantine/core";
import { getUsage, setCompression } from "../../admin/client";
import type { Compression } from "../../admin/types";
import { Setting } from "./setting";

const NONE: Compression = { suffixes: [], types: [] };
/** As `bucketsctl bucket compression` chooses them. */
const USUAL: Compression = {
  suffixes: [".txt", ".log", ".csv", ".json", ".tar", ".xml", ".bin"],
  types: ["text/*", "application/json", "application/xml", "binary/octet-stream"],
};

export function CompressionSetting({ bucket }: { bucket: string }) {
  return (
    <Setting<Compression>
      bucket={bucket}
      title="Compression"
      about="New objects take less space. Clients do not notice it, and existing objects do not change."
      what="the compression"
      load={async name => (await getUsage(name)).compression}
      save={setCompression}
    >
      {(compression, set) => {
        const { suffixes, types } = compression;
        const isOn = suffixes.length + types.length > 0;
        return (
          <>
            <Switch
              label="Compress new objects"
              checked={isOn}
              onChange={event => set({ ...compression, ...(event.currentTarget.checked ? USUAL : NONE) })}
            />
            {isOn && (
              <SimpleGrid cols={{ base: 1, sm: 2 }}>
                <TagsInput
                  label="Those whose names end with"
                  value={suffixes}
                  onChange={next => set({ ...compression, suffixes: next })}
                />
                <TagsInput
                  label="and those of the types"
                  value={types}
                  onChange={next => set({ ...compression, types: next })}
                />
              </SimpleGrid>
            )}
            <Switch
              label="Send gzip to clients that accept it"
              description="For text and listings. Some S3 clients fail on such answers."
              checked={compression.gzip ?? false}
              onChange={event => set({ ...compression, gzip: event.currentTarget.checked })}
            />
          </>
        );
      }}
    </Setting>
  );
}
