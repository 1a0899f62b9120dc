import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.kafka.autoconfigure.KafkaProperties;
import org.springframework.core.env.AbstractEnvironment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.io.DefaultResourceLoader;

/**
 * Loads Spring Boot applications, and writes the properties of their Kafka clients into a file beside each. A line of the
 * standard input has a directory of resources, a tab and the active profiles.
 */
public class SpringClients {
    public static void main(String[] arguments) throws Exception {
        for (String line : new BufferedReader(new InputStreamReader(System.in)).lines().toList()) {
            String[] fields = line.split("\t", -1);
            Path resources = Path.of(fields[0]);
            List<String> result;
            try {
                result = clients(resources, fields[1]);
            } catch (RuntimeException refusal) {
                result = List.of("refused\treason\t" + refusal.toString().replaceAll("\\s", " "));
            }
            Files.write(resources.resolveSibling("expected.tsv"), result);
        }
    }

    static List<String> clients(Path resources, String profiles) throws Exception {
        var environment = new AbstractEnvironment() {};
        if (!profiles.isEmpty()) {
            var options = new MapPropertySource("options", Map.of("spring.profiles.active", profiles));
            environment.getPropertySources().addFirst(options);
        }
        ConfigurationPropertySources.attach(environment);
        try (var classes = new URLClassLoader(new URL[] {resources.toUri().toURL()})) {
            ConfigDataEnvironmentPostProcessor.applyTo(environment, new DefaultResourceLoader(classes), null);
        }

        var kafka = Binder.get(environment).bindOrCreate("spring.kafka", KafkaProperties.class);
        var lines = new ArrayList<String>();
        kafka.buildProducerProperties().forEach((key, value) -> lines.add("producer\t" + key + "\t" + value));
        kafka.buildConsumerProperties().forEach((key, value) -> lines.add("consumer\t" + key + "\t" + value));
        return lines;
    }
}
