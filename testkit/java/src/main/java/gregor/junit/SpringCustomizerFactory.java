package gregor.junit;

import java.lang.reflect.Modifier;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.platform.commons.support.AnnotationSupport;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;

/**
 * Puts {@link SpringProperties} before all other properties of a test's application context. System properties would
 * not do: those of {@code @SpringBootTest} and {@code @TestPropertySource} precede them.
 *
 * <p>Only Spring loads this class, through {@code META-INF/spring.factories}, so the library works without Spring.
 */
final class SpringCustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> unused) {
        return extensionOf(testClass).map(extension -> new Customizer(extension.cluster())).orElse(null);
    }

    /** Spring may ask before JUnit has called the extension, so this looks for its declaration. */
    private static Optional<GregorExtension> extensionOf(Class<?> testClass) {
        List<GregorExtension> registered =
                AnnotationSupport.findAnnotatedFieldValues(testClass, RegisterExtension.class, GregorExtension.class);
        if (!registered.isEmpty()) {
            return Optional.of(registered.getFirst());
        }

        for (ExtendWith annotation : AnnotationSupport.findRepeatableAnnotations(testClass, ExtendWith.class)) {
            if (List.of(annotation.value()).contains(GregorExtension.class)) {
                return Optional.of(new GregorExtension());
            }
        }

        boolean isNested = testClass.isMemberClass() && !Modifier.isStatic(testClass.getModifiers());
        return isNested ? extensionOf(testClass.getEnclosingClass()) : Optional.empty();
    }

    /** Spring reuses a context only if its customizers are equal, which for this record means the same cluster. */
    private record Customizer(Gregor gregor) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration unused) {
            MapPropertySource source = new MapPropertySource("gregor", Map.copyOf(SpringProperties.of(gregor)));
            MutablePropertySources sources = context.getEnvironment().getPropertySources();
            sources.addFirst(source);
            // A later customizer, such as that of @DynamicPropertySource, may put its own source first.
            context.addBeanFactoryPostProcessor(_ -> sources.addFirst(source));
        }
    }
}
