import { Button } from "@mantine/core";
import { Download } from "../../ui/icons";
import { useAction } from "../../ui/use_action";
import { downloadFolder } from "./download";

/** Saves the folder that is shown, with all its subfolders. */
export function DownloadFolder({ bucket, prefix }: { bucket: string; prefix: string }) {
  const save = useAction({ mutationFn: () => downloadFolder(bucket, prefix) });
  return (
    <Button
      variant="default"
      leftSection={<Download size={16} />}
      loading={save.isPending}
      onClick={() => save.mutate()}
    >
      Save as zip
    </Button>
  );
}
