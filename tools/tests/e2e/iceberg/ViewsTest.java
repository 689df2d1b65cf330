import java.util.Map;
import org.apache.iceberg.catalog.Catalog;
import org.apache.iceberg.rest.RESTCatalog;
import org.apache.iceberg.view.ViewCatalogTests;

/** Iceberg's tests of views. Each has its own warehouse. */
public class ViewsTest extends ViewCatalogTests<RESTCatalog> {
  // The tests expect these settings of the client.
  private static final Map<String, String> SETTINGS =
      Map.of(
          "view-default.key1", "catalog-default-key1",
          "view-default.key2", "catalog-default-key2",
          "view-default.key3", "catalog-default-key3",
          "view-override.key3", "catalog-override-key3",
          "view-override.key4", "catalog-override-key4");

  private final Warehouse warehouse = new Warehouse();
  private final RESTCatalog catalog = warehouse.catalog("buckets", SETTINGS);

  @Override protected RESTCatalog catalog() { return catalog; }
  @Override protected Catalog tableCatalog() { return catalog; }
  @Override protected boolean requiresNamespaceCreate() { return true; }
  @Override protected boolean supportsServerSideRetry() { return true; }

  @Override
  protected String viewLocation(String... parts) {
    return "s3://" + warehouse.bucket + "/placed/" + String.join("/", parts);
  }
}
