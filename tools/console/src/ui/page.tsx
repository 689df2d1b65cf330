import { Group, Stack, Text, Title } from "@mantine/core";
import { type ReactNode, useEffect } from "react";

interface PageProps {
  title: string;
  /** One sentence about what the page is for. */
  about?: ReactNode;
  actions?: ReactNode;
  /** Links to the pages above this one. */
  above?: ReactNode;
  children: ReactNode;
}

export function Page({ title, about, actions, above, children }: PageProps) {
  // What led here may be gone. But a page may load late, when somebody has moved on to the navigation or the header.
  useEffect(() => {
    if (!document.activeElement?.closest("main, nav, header"))
      document.getElementById("main")?.focus({ preventScroll: true });
  }, []);
  useEffect(() => {
    document.title = `${title} · Buckets`;
  }, [title]);
  return (
    <Stack gap="lg">
      <Group justify="space-between" align="flex-end" gap="sm">
        <div style={{ minWidth: 0 }}>
          {above && <div className="above-title">{above}</div>}
          <Title order={1} style={{ overflowWrap: "anywhere" }}>
            {title}
          </Title>
          {about && (
            <Text c="dimmed" size="sm" mt={2}>
              {about}
            </Text>
          )}
        </div>
        {actions && <Group gap="xs">{actions}</Group>}
      </Group>
      {children}
    </Stack>
  );
}
