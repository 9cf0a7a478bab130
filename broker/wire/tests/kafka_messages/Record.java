import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.message.RequestHeaderData;
import org.apache.kafka.common.message.ResponseHeaderData;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.protocol.ObjectSerializationCache;
import org.apache.kafka.common.record.internal.BaseRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;

/**
 * Prints every request and response of Apache Kafka's Java client, in every version, with a value of its own in every
 * field: one line each, `KIND API-KEY FIRST-VERSION LAST-VERSION BASE64`, where versions with the same bytes share one.
 */
public class Record {
    private static final Pattern TOO_NEW = Pattern.compile("Attempted to write a non-default (\\w+) at version");
    private int next;

    public static void main(String[] arguments) throws Exception {
        for (ApiMessageType api : ApiMessageType.values()) {
            for (boolean isRequest : new boolean[] {true, false}) {
                new Record().print(api, isRequest);
            }
        }
        for (var type : org.apache.kafka.coordinator.group.generated.CoordinatorRecordType.values()) {
            new Record().printRecord("group", type.id(), type.newRecordKey(), type.newRecordValue());
        }
        for (var type : org.apache.kafka.coordinator.share.generated.CoordinatorRecordType.values()) {
            new Record().printRecord("share", type.id(), type.newRecordKey(), type.newRecordValue());
        }
    }

    /** Prints a coordinator's record in every version, as `COORDINATOR TYPE VERSION VERSION KEY VALUE`. */
    private void printRecord(String coordinator, short type, ApiMessage key, ApiMessage value) throws Exception {
        for (short version = value.lowestSupportedVersion(); version <= value.highestSupportedVersion(); version++) {
            next = 1;
            fill(key);
            fill(value);
            var base64 = Base64.getEncoder();
            String keyBytes = base64.encodeToString(MessageUtil.toCoordinatorTypePrefixedBytes(key));
            String valueBytes = base64.encodeToString(MessageUtil.toVersionPrefixedBytes(version, value));
            System.out.printf("%s %d %d %d %s %s%n", coordinator, type, version, version, keyBytes, valueBytes);
        }
    }

    private void print(ApiMessageType api, boolean isRequest) throws Exception {
        String last = null;
        short first = 0;
        short end = api.highestSupportedVersion(true);
        for (short version = api.lowestSupportedVersion(); version <= end + 1; version++) {
            String bytes = version > end ? null : encode(api, isRequest, version);
            if (last != null && !last.equals(bytes)) {
                System.out.printf("%s %d %d %d %s%n", isRequest ? "request" : "response", api.apiKey(), first, version - 1, last);
            }
            if (last == null || !last.equals(bytes)) {
                first = version;
                last = bytes;
            }
        }
    }

    private String encode(ApiMessageType api, boolean isRequest, short version) throws Exception {
        next = 1;
        ApiMessage message = isRequest ? api.newRequest() : api.newResponse();
        fill(message);
        ApiMessage header = isRequest
            ? new RequestHeaderData().setRequestApiKey(api.apiKey()).setRequestApiVersion((short) 0).setCorrelationId(7).setClientId("me")
            : new ResponseHeaderData().setCorrelationId(7);
        short headerVersion = isRequest ? api.requestHeaderVersion(version) : api.responseHeaderVersion(version);
        while (true) {
            try {
                ObjectSerializationCache cache = new ObjectSerializationCache();
                int size = header.size(cache, headerVersion) + message.size(cache, version);
                ByteBufferAccessor bytes = new ByteBufferAccessor(ByteBuffer.allocate(size));
                header.write(bytes, cache, headerVersion);
                message.write(bytes, cache, version);
                return Base64.getEncoder().encodeToString(bytes.buffer().array());
            } catch (UnsupportedVersionException tooNew) {
                Matcher field = TOO_NEW.matcher(tooNew.getMessage());
                if (!field.find() || !reset(message, field.group(1))) {
                    throw tooNew;
                }
            }
        }
    }

    /** Gives every field a value, different from each other's as far as the types allow it. */
    private void fill(Object message) throws Exception {
        for (Method setter : setters(message)) {
            setter.invoke(message, value(setter.getGenericParameterTypes()[0]));
        }
    }

    private static List<Method> setters(Object message) {
        List<Method> setters = new ArrayList<>();
        for (Field field : message.getClass().getDeclaredFields()) {
            // An element's links to its neighbours are none of the message's fields.
            if (field.getName().equals("next") || field.getName().equals("prev")) continue;
            for (Method method : message.getClass().getMethods()) {
                if (method.getName().equalsIgnoreCase("set" + field.getName()) && method.getParameterCount() == 1) {
                    setters.add(method);
                }
            }
        }
        return setters;
    }

    private Object value(Type type) throws Exception {
        int number = next++;
        if (type == boolean.class) return true;
        if (type == byte.class || type == Byte.class) return (byte) (number % 100);
        if (type == short.class || type == Short.class) return (short) number;
        if (type == int.class || type == Integer.class) return number;
        if (type == long.class || type == Long.class) return (long) number << 33;
        if (type == double.class) return number + 0.5;
        if (type == String.class) return "text" + number;
        if (type == Uuid.class) return new Uuid(number, number);
        if (type == byte[].class) return new byte[] {1, (byte) number};
        if (type == ByteBuffer.class) return ByteBuffer.wrap(new byte[] {2, (byte) number});
        if (type == BaseRecords.class) {
            return MemoryRecords.withRecords(Compression.NONE, new SimpleRecord(number, "key".getBytes(), "value".getBytes()));
        }
        if (type instanceof ParameterizedType list) {
            List<Object> elements = new ArrayList<>();
            elements.add(value(list.getActualTypeArguments()[0]));
            elements.add(value(list.getActualTypeArguments()[0]));
            return elements;
        }
        Class<?> kind = (Class<?>) type;
        Constructor<?> constructor = kind.getDeclaredConstructor();
        Object made = constructor.newInstance();
        if (made instanceof Collection) {
            Type element = ((ParameterizedType) kind.getGenericSuperclass()).getActualTypeArguments()[0];
            @SuppressWarnings("unchecked")
            Collection<Object> collection = (Collection<Object>) made;
            collection.add(value(element));
            collection.add(value(element));
        } else {
            fill(made);
        }
        return made;
    }

    /** Resets a field that this version lacks to its default, at any depth of the message. */
    private static boolean reset(Object message, String name) throws Exception {
        boolean found = false;
        for (Field field : message.getClass().getDeclaredFields()) {
            if (java.lang.reflect.Modifier.isStatic(field.getModifiers())) continue;
            field.setAccessible(true);
            if (field.getName().equals(name)) {
                field.set(message, field.get(message.getClass().getDeclaredConstructor().newInstance()));
                found = true;
            } else if (field.get(message) instanceof Collection<?> elements) {
                for (Object element : elements) {
                    found |= isMessage(element) && reset(element, name);
                }
            } else if (isMessage(field.get(message))) {
                found |= reset(field.get(message), name);
            }
        }
        return found;
    }

    private static boolean isMessage(Object value) {
        return value != null && value.getClass().getName().startsWith("org.apache.kafka.common.message.");
    }
}
