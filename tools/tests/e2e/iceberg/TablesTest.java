import java.util.Map;
import org.apache.iceberg.catalog.CatalogTests;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.rest.RESTCatalog;

/** Iceberg's tests of namespaces and tables. Each has its own warehouse. */
public class TablesTest extends CatalogTests<RESTCatalog> {
  // The tests expect these settings of the client.
  private static final Map<String, String> SETTINGS =
      Map.of(
          "table-default.default-key1", "catalog-default-key1",
          "table-default.default-key2", "catalog-default-key2",
          "table-default.override-key3", "catalog-default-key3",
          "table-override.override-key3", "catalog-override-key3",
          "table-override.override-key4", "catalog-override-key4");

  private final Warehouse warehouse = new Warehouse();
  private final RESTCatalog catalog = warehouse.catalog("buckets", SETTINGS);

  @Override protected RESTCatalog catalog() { return catalog; }
  @Override protected RESTCatalog initCatalog(String name, Map<String, String> more) { return warehouse.catalog(name, more); }
  @Override protected boolean requiresNamespaceCreate() { return true; }
  @Override protected boolean supportsNestedNamespaces() { return true; }
  @Override protected boolean supportsServerSideRetry() { return true; }
  @Override protected boolean supportsVariant() { return true; }

  @Override
  protected String baseTableLocation(TableIdentifier table) {
    return "s3://" + warehouse.bucket + "/placed/" + table.namespace() + "/" + table.name();
  }
}
