package gregor.junit;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.stream.Collectors;

/** A JSON value of the control API, whose numbers are integers. A JSON library could clash with the application's. */
record Json(Object value) {
    static Json parse(String text) {
        try {
            return new Parser(text).value();
        } catch (IndexOutOfBoundsException | IllegalArgumentException error) {
            throw new GregorException("gregor sent invalid JSON: " + text, error);
        }
    }

    /** Formats maps, strings and numbers. */
    static String format(Object value) {
        return switch (value) {
            case Map<?, ?> map -> map.entrySet().stream()
                    .map(field -> format(field.getKey()) + ":" + format(field.getValue()))
                    .collect(Collectors.joining(",", "{", "}"));
            case String text -> text.chars()
                    .mapToObj(c -> c < ' ' || c == '"' || c == '\\' ? "\\u%04x".formatted(c) : Character.toString(c))
                    .collect(Collectors.joining("", "\"", "\""));
            default -> value.toString();
        };
    }

    Json get(String field) {
        return ((Map<?, ?>) value).get(field) instanceof Json json ? json : new Json(null);
    }

    String text() {
        return (String) value;
    }

    Long number() {
        return (Long) value;
    }

    Integer integer() {
        return value == null ? null : Math.toIntExact(number());
    }

    <T> List<T> list(Function<Json, T> convert) {
        return ((List<?>) value).stream().map(Json.class::cast).map(convert).toList();
    }

    <T> Map<String, T> map(Function<Json, T> convert) {
        Map<String, T> converted = new LinkedHashMap<>();
        ((Map<?, ?>) value).forEach((key, field) -> converted.put((String) key, convert.apply((Json) field)));
        return converted;
    }

    private static final class Parser {
        private final String text;
        private int at;

        Parser(String text) {
            this.text = text;
        }

        Json value() {
            if (accept("{")) {
                Map<String, Json> fields = new LinkedHashMap<>();
                for (; !accept("}"); accept(",")) {
                    String name = string();
                    expect(":");
                    fields.put(name, value());
                }
                return new Json(fields);
            }
            if (accept("[")) {
                List<Json> items = new ArrayList<>();
                for (; !accept("]"); accept(",")) {
                    items.add(value());
                }
                return new Json(items);
            }
            if (text.charAt(at) == '"') {
                return new Json(string());
            }
            int start = at;
            while (",]}".indexOf(text.charAt(at)) < 0) {
                at++;
            }
            String word = text.substring(start, at).strip();
            return new Json(switch (word) {
                case "null" -> null;
                case "true", "false" -> Boolean.valueOf(word);
                default -> Long.valueOf(word);
            });
        }

        private String string() {
            expect("\"");
            StringBuilder result = new StringBuilder();
            for (char c = text.charAt(at++); c != '"'; c = text.charAt(at++)) {
                if (c != '\\') {
                    result.append(c);
                } else if (text.charAt(at) == 'u') {
                    result.append((char) Integer.parseInt(text, at + 1, at + 5, 16));
                    at += 5;
                } else {
                    result.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(at++))));
                }
            }
            return result.toString();
        }

        private boolean accept(String token) {
            while (Character.isWhitespace(text.charAt(at))) {
                at++;
            }
            boolean found = text.startsWith(token, at);
            at += found ? token.length() : 0;
            return found;
        }

        private void expect(String token) {
            if (!accept(token)) {
                throw new IllegalArgumentException("expected " + token + " at " + at);
            }
        }
    }
}
