import java.net.URI;
import java.util.HashMap;
import java.util.Map;
import java.util.UUID;
import org.apache.iceberg.rest.RESTCatalog;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.s3.S3Client;

/** A new bucket on the server that the system properties name. Its catalogs sign their requests. */
final class Warehouse {
  private static final String ENDPOINT = System.getProperty("endpoint");
  private static final String ACCESS_KEY = System.getProperty("accessKey");
  private static final String SECRET_KEY = System.getProperty("secretKey");
  private static final S3Client S3 =
      S3Client.builder()
          .endpointOverride(URI.create(ENDPOINT))
          .forcePathStyle(true)
          .region(Region.US_EAST_1)
          .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create(ACCESS_KEY, SECRET_KEY)))
          .build();

  final String bucket = "java-" + UUID.randomUUID();

  Warehouse() {
    S3.createBucket(request -> request.bucket(bucket));
  }

  RESTCatalog catalog(String name, Map<String, String> more) {
    Map<String, String> settings = new HashMap<>(more);
    settings.put("uri", ENDPOINT + "/_iceberg");
    settings.put("warehouse", bucket);
    settings.put("rest.auth.type", "sigv4");
    settings.put("rest.auth.sigv4.delegate-auth-type", "none");
    settings.put("rest.signing-region", "us-east-1");
    settings.put("rest-page-size", "2");
    settings.put("io-impl", "org.apache.iceberg.aws.s3.S3FileIO");
    settings.put("s3.endpoint", ENDPOINT);
    for (String client : new String[] {"rest", "s3"}) {
      settings.put(client + ".access-key-id", ACCESS_KEY);
      settings.put(client + ".secret-access-key", SECRET_KEY);
    }
    RESTCatalog catalog = new RESTCatalog();
    catalog.initialize(name, settings);
    return catalog;
  }
}
