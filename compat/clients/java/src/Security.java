import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;

/** Turns a request's `security` into the client's properties. */
final class Security {
    private Security() {}

    static void configure(Properties config, JsonNode security) {
        if (security.isMissingNode()) return;
        config.put("security.protocol", security.get("protocol").asText());
        config.put("ssl.truststore.type", "PEM");
        config.put("ssl.truststore.location", security.get("ca").asText());
        if (security.has("certificate")) {
            // As text: Java 2.8 takes a key from a file only if it is encrypted.
            config.put("ssl.keystore.type", "PEM");
            config.put("ssl.keystore.certificate.chain", read(security.get("certificate")));
            config.put("ssl.keystore.key", read(security.get("key")));
        }
        if (security.has("mechanism")) {
            String mechanism = security.get("mechanism").asText();
            String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            config.put("sasl.mechanism", mechanism);
            config.put("sasl.jaas.config", String.format("org.apache.kafka.common.security.%s required username=%s password=%s;",
                    module, security.get("user"), security.get("password")));
        }
    }

    private static String read(JsonNode path) {
        try {
            return Files.readString(Path.of(path.asText()));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
