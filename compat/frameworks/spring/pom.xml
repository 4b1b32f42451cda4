<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>anabranch.compat</groupId><artifactId>spring-application</artifactId><version>1</version><packaging>pom</packaging>
  <!-- compat/runner/setup.py sets the version. Each release of Spring Kafka pins its Kafka client and Spring. -->
  <properties><spring-kafka.version>3.3.4</spring-kafka.version></properties>
  <dependencies>
    <dependency><groupId>org.springframework.kafka</groupId><artifactId>spring-kafka</artifactId><version>${spring-kafka.version}</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
