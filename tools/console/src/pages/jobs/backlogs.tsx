import { SimpleGrid } from "@mantine/core";
import type { BacklogInfo } from "../../admin/types";
import { Figure } from "../../ui/figure";
import { Section } from "../../ui/section";

export function BacklogSection({ backlogs }: { backlogs: BacklogInfo[] }) {
  return (
    <Section
      title="Backlogs"
      about="The further work is behind, the larger is its share of the cores and disks beside clients. A backlog fades within a minute after the work has ended."
    >
      <SimpleGrid cols={{ base: 2, sm: 4 }}>
        {backlogs.map(({ work, backlogPercent, sharePercent }) => (
          <Figure key={work} label={work} value={`${backlogPercent} %`} detail={`share: ${sharePercent} %`} />
        ))}
      </SimpleGrid>
    </Section>
  );
}
