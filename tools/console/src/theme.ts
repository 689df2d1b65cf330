import { createTheme, type MantineColorsTuple } from "@mantine/core";

const blue: MantineColorsTuple = [
  "#eef4ff",
  "#dbe6fe",
  "#bfd3fe",
  "#93b4fd",
  "#6090fa",
  "#3b72f6",
  "#2563eb",
  "#1d50d8",
  "#1e43af",
  "#1e3a8a",
];

/** From text to the darkest background. */
const dark: MantineColorsTuple = [
  "#dfe4ec",
  "#b4bccb",
  "#8c96a8",
  "#626c7e",
  "#3d4554",
  "#2a313d",
  "#1b202a",
  "#12161d",
  "#0d1016",
  "#080a0e",
];

/** There may be thousands of buckets and users. Who types finds the others. */
const limitedOptions = { defaultProps: { limit: 100 } };

export const theme = createTheme({
  colors: { blue, dark },
  primaryColor: "blue",
  primaryShade: 6,
  defaultRadius: "md",
  cursorType: "pointer",
  respectReducedMotion: true,
  fontFamily: 'system-ui, -apple-system, "Segoe UI", Roboto, "Noto Sans", Ubuntu, Cantarell, sans-serif',
  fontFamilyMonospace: 'ui-monospace, "SF Mono", "Cascadia Code", Menlo, Consolas, "DejaVu Sans Mono", monospace',
  headings: { fontWeight: "650", sizes: { h1: { fontSize: "1.5rem" }, h2: { fontSize: "1.05rem" } } },
  components: {
    Autocomplete: limitedOptions,
    MultiSelect: limitedOptions,
    Select: limitedOptions,
    Badge: { styles: { root: { textTransform: "none" }, label: { fontWeight: 600 } } },
    Modal: {
      defaultProps: { centered: true, closeButtonProps: { "aria-label": "Close" } },
      styles: { title: { fontWeight: 650, overflowWrap: "anywhere" } },
    },
    Notification: { defaultProps: { closeButtonProps: { "aria-label": "Dismiss" } } },
    Drawer: { defaultProps: { position: "right", size: "lg", closeButtonProps: { "aria-label": "Close" } } },
    Table: {
      defaultProps: {
        verticalSpacing: "sm",
        horizontalSpacing: "md",
        highlightOnHover: true,
        highlightOnHoverColor: "var(--mantine-color-default-hover)",
      },
    },
  },
});
