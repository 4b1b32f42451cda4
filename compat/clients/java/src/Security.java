import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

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
        if (security.has("token")) {
            config.put("sasl.mechanism", "OAUTHBEARER");
            config.put("sasl.login.callback.handler.class", GivenToken.class);
            config.put("sasl.jaas.config", String.format(
                    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required token=%s;", security.get("token")));
        } else if (security.has("mechanism")) {
            String mechanism = security.get("mechanism").asText();
            String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            config.put("sasl.mechanism", mechanism);
            config.put("sasl.jaas.config", String.format("org.apache.kafka.common.security.%s required username=%s password=%s;",
                    module, security.get("user"), security.get("password")));
        }
    }

    /** Logs in with the token in the JAAS options. Java 2.8 has no handler for signed tokens. */
    public static final class GivenToken implements AuthenticateCallbackHandler, OAuthBearerToken {
        private final long start = System.currentTimeMillis();
        private String token;

        @Override
        public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {
            token = (String) entries.get(0).getOptions().get("token");
        }

        @Override
        public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
            for (Callback callback : callbacks) {
                if (!(callback instanceof OAuthBearerTokenCallback)) throw new UnsupportedCallbackException(callback);
                ((OAuthBearerTokenCallback) callback).token(this);
            }
        }

        @Override public void close() {}
        @Override public String value() { return token; }
        @Override public Set<String> scope() { return Set.of(); }
        @Override public long lifetimeMs() { return start + 3_600_000; }
        @Override public String principalName() { return "compat"; }
        @Override public Long startTimeMs() { return start; }
    }

    private static String read(JsonNode path) {
        try {
            return Files.readString(Path.of(path.asText()));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
