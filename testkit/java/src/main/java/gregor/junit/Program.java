package gregor.junit;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.URL;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.time.Duration;
import java.util.Arrays;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Stream;
import java.util.zip.CRC32;
import java.util.zip.CheckedInputStream;

/** Finds gregor, and waits for its process. */
final class Program {
    private Program() {}

    /** Returns $GREGOR, or the program in this jar, or the one on the PATH. */
    static Path find() throws IOException {
        String name = variable("GREGOR");
        if (name != null) {
            return which(name).orElseThrow(
                    () -> new GregorException("GREGOR is " + name + ", which is not an executable file", 0));
        }
        String platform = System.getProperty("os.name") + "-" + System.getProperty("os.arch");
        URL packaged = Program.class.getResource(platform + "/gregor");
        if (packaged != null) {
            return extract(packaged);
        }
        return which("gregor").orElseThrow(() -> new GregorException(
                "gregor was not found: set GREGOR to its path, or add its directory to the PATH", 0));
    }

    /** Returns the first line that a process prints, or null if it ends first. */
    static String firstLine(Process process, Duration timeout) throws IOException, InterruptedException {
        FutureTask<String> line = new FutureTask<>(process.inputReader(StandardCharsets.UTF_8)::readLine);
        Thread.ofPlatform().name("gregor-start").daemon().start(line);
        try {
            return line.get(timeout.toMillis(), TimeUnit.MILLISECONDS);
        } catch (ExecutionException error) {
            throw new IOException(error.getCause());
        } catch (TimeoutException error) {
            throw new IOException("it was not ready after " + timeout.toSeconds() + " s", error);
        }
    }

    /** Closes the stdin of a process, and returns its exit code. Kills it and fails if it does not end in time. */
    static int stop(Process process, Duration timeout) throws IOException, InterruptedException {
        process.getOutputStream().close();
        if (!process.waitFor(timeout.toMillis(), TimeUnit.MILLISECONDS)) {
            process.destroyForcibly();
            throw new IOException("it was killed after " + timeout.toSeconds() + " s");
        }
        return process.exitValue();
    }

    /** Returns an environment variable, or null if it is unset or empty. */
    static String variable(String name) {
        String value = System.getenv(name);
        return value == null || value.isEmpty() ? null : value;
    }

    private static Optional<Path> which(String name) {
        Stream<Path> candidates = name.contains("/")
                ? Stream.of(Path.of(name))
                : Arrays.stream(System.getenv().getOrDefault("PATH", "").split(File.pathSeparator))
                        .map(directory -> Path.of(directory, name));
        return candidates.filter(path -> Files.isRegularFile(path) && Files.isExecutable(path))
                .map(Path::toAbsolutePath)
                .findFirst();
    }

    /** Copies the program into the user's cache, once for each build of it. */
    private static Path extract(URL packaged) throws IOException {
        CRC32 checksum = new CRC32();
        try (InputStream bytes = new CheckedInputStream(packaged.openStream(), checksum)) {
            bytes.transferTo(OutputStream.nullOutputStream());
        }
        String cache = Optional.ofNullable(variable("XDG_CACHE_HOME"))
                .orElse(System.getProperty("user.home") + "/.cache");
        Path program = Path.of(cache, "gregor-junit", Long.toHexString(checksum.getValue()), "gregor");
        if (!Files.exists(program)) {
            // Another JVM may do the same at the same time.
            Path partial = Files.createTempFile(Files.createDirectories(program.getParent()), "gregor", ".partial");
            try (InputStream bytes = packaged.openStream()) {
                Files.copy(bytes, partial, StandardCopyOption.REPLACE_EXISTING);
                Files.setPosixFilePermissions(partial, PosixFilePermissions.fromString("rwxr-xr-x"));
                Files.move(partial, program, StandardCopyOption.ATOMIC_MOVE);
            } finally {
                Files.deleteIfExists(partial);
            }
        }
        return program;
    }
}
