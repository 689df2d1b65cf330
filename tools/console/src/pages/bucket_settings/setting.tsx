import { Skeleton, Stack } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { requireConsent } from "../../ui/consent";
import { checkUnchanged } from "../../ui/draft";
import { ErrorNotice } from "../../ui/error_notice";
import { SaveBar } from "../../ui/save_bar";
import { Section } from "../../ui/section";
import { useDraft } from "../../ui/use_draft";
import { useIsHidden } from "./hidden_settings";

interface SettingProps<T> {
  bucket: string;
  title: string;
  about?: ReactNode;
  /** What is saved, for messages: `the quota`. */
  what: string;
  load: (bucket: string) => Promise<T>;
  save: (bucket: string, value: T) => Promise<void>;
  /** Says what saving this value will remove or take away, if anything. The user then has to confirm. */
  warn?: (bucket: string, value: T) => Promise<string | undefined>;
  isValid?: (value: T) => boolean;
  children: (value: T, set: (value: T) => void, saved: T) => ReactNode;
}

/** A setting of a bucket that is loaded, edited and saved as a whole. */
export function Setting<T>(props: SettingProps<T>) {
  const { bucket, title, about, what, load, save, warn, isValid = () => true, children } = props;
  const saved = useQuery({ queryKey: ["setting", title, bucket], queryFn: () => load(bucket) });
  const draft = useDraft(saved.data);
  const check = async () => checkUnchanged(draft.start, (await saved.refetch({ throwOnError: true })).data);
  const replace = async () => {
    await check();
    const warning = await warn?.(bucket, draft.value as T);
    if (warning) {
      requireConsent(`${warning}\n\nSave?`);
      // The question may have been open for a long time.
      await check();
    }
    await save(bucket, draft.value as T);
  };
  if (useIsHidden(title, saved)) return null;
  return (
    <Section title={title} about={about}>
      {saved.error && <ErrorNotice error={saved.error} what={`see ${what}`} retry={saved.refetch} />}
      {saved.isPending && <Skeleton h={36} />}
      {saved.data !== undefined && draft.value !== undefined && (
        <Stack>
          {children(draft.value, draft.set, saved.data)}
          <SaveBar {...draft} isValid={isValid(draft.value)} save={replace} what={what} />
        </Stack>
      )}
    </Section>
  );
}
