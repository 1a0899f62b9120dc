package shim;

import java.lang.reflect.Method;
import java.util.Set;
import javassist.util.proxy.Proxy;
import javassist.util.proxy.ProxyFactory;
import org.objenesis.ObjenesisHelper;

/** The behaviour of an object of Kafka's server, such as its metadata cache, by the name of each method. */
@FunctionalInterface
interface Imitation {
    /** The result of a method that is not imitated. Calling one fails the test. */
    Object MISSING = new Object();

    /** Returns the method's result, {@link #MISSING}, or another imitation, which becomes an object of the method's return type. */
    Object call(String method, Object[] arguments) throws Exception;

    /** Returns an imitation of an object with a single method. */
    static Imitation of(String onlyMethod, Imitation body) {
        return (method, arguments) -> method.equals(onlyMethod) ? body.call(method, arguments) : MISSING;
    }

    /** Turns the result of {@link #call} into the value that the caller gets. */
    static Object resolve(String caller, Class<?> returnType, Object result) {
        if (result == MISSING) {
            throw Gaps.internal(caller);
        }
        return result instanceof Imitation imitation ? instantiate(returnType, imitation) : result;
    }

    /** Returns an object of a class or an interface with this behaviour. No constructor runs. */
    static <T> T instantiate(Class<T> type, Imitation imitation) {
        ProxyFactory factory = new ProxyFactory();
        if (type.isInterface()) {
            factory.setInterfaces(new Class<?>[] {type});
        } else {
            factory.setSuperclass(type);
        }
        factory.setFilter(Imitation::isImitated);

        Proxy proxy = (Proxy) ObjenesisHelper.newInstance(factory.createClass());
        proxy.setHandler((self, method, inherited, arguments) -> {
            if (method.getName().equals("toString")) {
                return type.getName();
            }
            String caller = type.getSimpleName() + "." + method.getName();
            return resolve(caller, method.getReturnType(), imitation.call(method.getName(), arguments));
        });
        return type.cast(proxy);
    }

    /** Leaves the methods of Object alone, and those to which Scala compiles the default value of a parameter. */
    private static boolean isImitated(Method method) {
        return !Set.of("equals", "finalize", "hashCode").contains(method.getName()) && !method.getName().contains("$default$");
    }
}
