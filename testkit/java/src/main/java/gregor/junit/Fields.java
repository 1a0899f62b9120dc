package gregor.junit;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.stream.Collectors;

/** The immutable parameters of a call, for its query or its body. */
record Fields(Map<String, Object> values) {
    static final Fields NONE = new Fields(Map.of());

    Fields with(String name, Object value) {
        Map<String, Object> copy = new LinkedHashMap<>(values);
        copy.put(name, value);
        return new Fields(copy);
    }

    /** Returns {@code ?a=1&b=2}, or an empty string. */
    String query() {
        return values.isEmpty() ? "" : values.entrySet().stream()
                .map(field -> field.getKey() + "=" + encode(field.getValue()))
                .collect(Collectors.joining("&", "?", ""));
    }

    static String encode(Object value) {
        return URLEncoder.encode(value.toString(), StandardCharsets.UTF_8).replace("+", "%20");
    }
}
