package shop;

public final class Scripts {
    public static String release() {
        return "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
    }
}
