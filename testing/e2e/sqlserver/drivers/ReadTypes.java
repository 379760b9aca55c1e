import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.HexFormat;
import java.nio.charset.StandardCharsets;

/** Uses the double through mssql-jdbc. tests/test_drivers.py describes the arguments and the output. */
public class ReadTypes {
    public static void main(String[] arguments) throws Exception {
        String url = "jdbc:sqlserver://127.0.0.1:" + arguments[0] + ";database=db;encrypt=true;trustServerCertificate=true";
        try (Connection connection = DriverManager.getConnection(url, arguments[1], arguments[2])) {
            Statement statement = connection.createStatement();
            try {
                statement.execute("SELECT nothing FROM types");
            } catch (SQLException error) {
                System.out.println(error.getErrorCode());
            }
            statement.setQueryTimeout(1);
            try {
                statement.execute("SELECT 'hangs'");
            } catch (SQLException error) {
                System.out.println("cancelled");
            }
            connection.setAutoCommit(false);
            connection.createStatement().execute("INSERT INTO written VALUES (1)");
            connection.rollback();
            connection.createStatement().execute("INSERT INTO written VALUES (2)");
            connection.commit();
            // The driver uses another procedure for each of the first three runs.
            PreparedStatement query = connection.prepareStatement("SELECT * FROM types WHERE id = ?");
            for (int id = 0; id < 4; id++) {
                query.setInt(1, id);
                ResultSet row = query.executeQuery();
                row.next();
                for (int column = 2; column <= row.getMetaData().getColumnCount(); column++) {
                    String text = row.getString(column);
                    System.out.println(text == null ? "null" : HexFormat.of().formatHex(text.getBytes(StandardCharsets.UTF_8)));
                }
            }
        }
    }
}
